"""
List the built-in resources of the Kubernetes releases since 1.20.

`tests/e2e/kube/test_builtin_api.py` compares the list with a real server.
"""

from typing import NamedTuple

# Each group is followed by its resources: plural, kind, versions, flags and short names. `-` stands for none.
# Only the resources of the simulated server have versions (best first), and only those without p have the flags r and
# a. A resource has a kind if the `kubernetes` client has a model for it. A hint for a misspelled name suggests the
# first similar row.
#
#   c  cluster-scoped
#   s  has a status subresource
#   r  has a scale subresource
#   g  has a generation; without one, the default filters accept every update
#   a  in the category "all"
#   p  plain storage: the simulated server accepts any fields, as for a CRD without a schema
#   w  well known: handlers may name it without its group, and a parameter after any of its names
#   x  removed or not stable, so generated RBAC rules don't rely on its scope
#   u  not served, but authorized like a resource
_TABLE = """
core
  componentstatuses                  ComponentStatus                   -      cw     cs
  groups                             -                                 -      cu     -
  users                              -                                 -      cu     -
  bindings                           Binding                           -      -      -
  configmaps                         ConfigMap                         v1     w      cm
  endpoints                          Endpoints                         v1     w      ep
  events                             Event                             v1     w      ev
  limitranges                        LimitRange                        v1     w      limits
  namespaces                         Namespace                         v1     csw    ns
  nodes                              Node                              v1     csw    no
  persistentvolumeclaims             PersistentVolumeClaim             v1     sw     pvc
  persistentvolumes                  PersistentVolume                  v1     csw    pv
  pods                               Pod                               v1     sgaw   po
  podtemplates                       PodTemplate                       v1     gw     -
  replicationcontrollers             ReplicationController             v1     srgaw  rc
  resourcequotas                     ResourceQuota                     v1     sw     quota
  secrets                            Secret                            v1     w      -
  serviceaccounts                    ServiceAccount                    v1     w      sa
  services                           Service                           v1     saw    svc
admissionregistration.k8s.io
  mutatingadmissionpolicies          MutatingAdmissionPolicy           v1     cgp    -
  mutatingadmissionpolicybindings    MutatingAdmissionPolicyBinding    v1     cgp    -
  validatingadmissionpolicies        ValidatingAdmissionPolicy         v1     csgp   -
  validatingadmissionpolicybindings  ValidatingAdmissionPolicyBinding  v1     cgp    -
  mutatingwebhookconfigurations      MutatingWebhookConfiguration      v1     cg     -
  validatingwebhookconfigurations    ValidatingWebhookConfiguration    v1     cg     -
apiextensions.k8s.io
  customresourcedefinitions          CustomResourceDefinition          v1     csgw   crd,crds
apiregistration.k8s.io
  apiservices                        APIService                        v1     csp    -
apps
  controllerrevisions                ControllerRevision                v1     w      -
  daemonsets                         DaemonSet                         v1     sgaw   ds
  deployments                        Deployment                        v1     srgaw  deploy
  replicasets                        ReplicaSet                        v1     srgaw  rs
  statefulsets                       StatefulSet                       v1     srgaw  sts
authentication.k8s.io
  selfsubjectreviews                 SelfSubjectReview                 -      c      -
  tokenreviews                       TokenReview                       -      c      -
  uids                               -                                 -      cu     -
  userextras                         -                                 -      cu     -
authorization.k8s.io
  selfsubjectrulesreviews            SelfSubjectRulesReview            -      c      -
  subjectaccessreviews               SubjectAccessReview               -      c      -
  localsubjectaccessreviews          LocalSubjectAccessReview          -      -      -
  selfsubjectaccessreviews           SelfSubjectAccessReview           v1     c      -
autoscaling
  horizontalpodautoscalers           HorizontalPodAutoscaler           v2,v1  sgaw   hpa
batch
  cronjobs                           CronJob                           v1     sgaw   cj
  jobs                               Job                               v1     sgaw   -
certificates.k8s.io
  certificatesigningrequests         CertificateSigningRequest         v1     cswp   csr
  clustertrustbundles                ClusterTrustBundle                v1     cp     -
  signers                            -                                 -      cu     -
  podcertificaterequests             PodCertificateRequest             v1     sp     -
coordination.k8s.io
  leasecandidates                    LeaseCandidate                    -      -      -
  leases                             Lease                             v1     -      -
discovery.k8s.io
  endpointslices                     EndpointSlice                     v1     g      -
events.k8s.io
  events                             Event                             v1     -      ev
extensions
  daemonsets                         -                                 -      x      -
  deployments                        -                                 -      x      -
  ingresses                          -                                 -      x      ing
  networkpolicies                    -                                 -      x      -
  podsecuritypolicies                -                                 -      cx     psp
  replicasets                        -                                 -      x      -
flowcontrol.apiserver.k8s.io
  flowschemas                        FlowSchema                        v1     csgp   -
  prioritylevelconfigurations        PriorityLevelConfiguration        v1     csgp   -
internal.apiserver.k8s.io
  storageversions                    StorageVersion                    -      cs     -
metrics.k8s.io
  nodes                              -                                 -      c      -
  pods                               -                                 -      -      -
networking.k8s.io
  ipaddresses                        IPAddress                         v1     cp     ip
  servicecidrs                       ServiceCIDR                       v1     csp    -
  clustercidrs                       -                                 -      cx     -
  ingressclasses                     IngressClass                      v1     cgw    -
  ingresses                          Ingress                           v1     sgw    ing
  networkpolicies                    NetworkPolicy                     v1     gw     netpol
node.k8s.io
  runtimeclasses                     RuntimeClass                      v1     cp     -
policy
  podsecuritypolicies                -                                 -      c      psp
  poddisruptionbudgets               PodDisruptionBudget               v1     sgw    pdb
rbac.authorization.k8s.io
  clusterrolebindings                ClusterRoleBinding                v1     c      -
  clusterroles                       ClusterRole                       v1     c      -
  rolebindings                       RoleBinding                       v1     -      -
  roles                              Role                              v1     -      -
resource.k8s.io
  deviceclasses                      DeviceClass                       v1     cgp    -
  devicetaintrules                   DeviceTaintRule                   v1     csgp   -
  resourcepoolstatusrequests         ResourcePoolStatusRequest         -      cs     -
  resourceslices                     ResourceSlice                     v1     cgp    -
  resourceclaims                     ResourceClaim                     v1     sp     -
  resourceclaimtemplates             ResourceClaimTemplate             v1     p      -
  podschedulingcontexts              -                                 -      x      -
  resourceclaimparameters            -                                 -      x      -
  resourceclasses                    -                                 -      cx     -
  resourceclassparameters            -                                 -      x      -
scheduling.k8s.io
  compositepodgroups                 CompositePodGroup                 -      sx     -
  podgroups                          PodGroup                          -      sx     -
  workloads                          Workload                          -      x      -
  priorityclasses                    PriorityClass                     v1     cgw    pc
storage.k8s.io
  csidrivers                         CSIDriver                         v1     cgp    -
  csinodes                           CSINode                           v1     csp    -
  volumeattachments                  VolumeAttachment                  v1     csp    -
  volumeattributesclasses            VolumeAttributesClass             v1     cp     vac
  csistoragecapacities               CSIStorageCapacity                v1     p      -
  storageclasses                     StorageClass                      v1     cw     sc
storagemigration.k8s.io
  storageversionmigrations           StorageVersionMigration           v1     csp    -
"""


class BuiltinResource(NamedTuple):
    group: str
    plural: str
    kind: str
    versions: tuple[str, ...]
    short_names: tuple[str, ...]
    namespaced: bool
    has_status: bool
    has_scale: bool
    has_generation: bool
    is_in_all: bool
    is_plain_storage: bool
    is_well_known: bool
    is_stable: bool
    is_served: bool

    @property
    def is_simulated(self) -> bool:
        """Return whether the simulated server knows the resource's fields and rules."""
        return bool(self.versions) and not self.is_plain_storage


def _parse(table: str) -> tuple[BuiltinResource, ...]:
    resources = []
    group = ""
    for line in table.strip().splitlines():
        if line.startswith(" "):
            resources.append(_resource(group, *("" if cell == "-" else cell for cell in line.split())))
        else:
            group = "" if line == "core" else line
    return tuple(resources)


def _resource(group: str, plural: str, kind: str, versions: str, flags: str, short_names: str) -> BuiltinResource:
    return BuiltinResource(
        group=group,
        plural=plural,
        kind=kind,
        versions=tuple(versions.split(",")) if versions else (),
        short_names=tuple(short_names.split(",")) if short_names else (),
        namespaced="c" not in flags,
        has_status="s" in flags,
        has_scale="r" in flags,
        has_generation="g" in flags,
        is_in_all="a" in flags,
        is_plain_storage="p" in flags,
        is_well_known="w" in flags,
        is_stable="x" not in flags,
        is_served="u" not in flags,
    )


BUILTIN_RESOURCES = _parse(_TABLE)


def is_builtin(group: str, plural: str) -> bool:
    return any((builtin.group, builtin.plural) == (group, plural) for builtin in BUILTIN_RESOURCES)
