# Made by opkit generate helm (checksum 77cf76111783), which keeps this file once you edit it.

# Pods. More than one needs leader election, unless the operator has only webhooks.
replicaCount: 1

image:
  # Without the tag.
  repository: "shopoperator-operator"
  # Empty for the chart's appVersion.
  tag: "latest"
  # Such as sha256:...; it takes precedence over the tag.
  digest: ""
  # Always, IfNotPresent or Never. Empty for the default of Kubernetes, which depends on the tag.
  pullPolicy: ""

imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""

# One name in each item, or a pattern such as "team-*" or "team-*,!*-test". Empty for all namespaces.
# The operator gets a Role in each named namespace, which must exist, and otherwise a ClusterRole.
watchNamespaces: []

leaderElection:
  # none, single (one leader), or sharded (the replicas shard the objects).
  # Before you change it for a running release, upgrade to replicaCount: 0, so that no two pods reconcile one object.
  mode: "none"
  # Empty for the Deployment's name and namespace.
  leaseName: ""
  leaseNamespace: ""

crds:
  # Install and upgrade the CRDs. Only one release in a cluster can do so. Helm never deletes them.
  enabled: true

webhooks:
  # What issues the certificate, if the operator has webhooks: auto (the operator itself), or cert-manager.
  certificates: "auto"

monitoring:
  # Create a Service, a ServiceMonitor and a PrometheusRule, for the Prometheus operator.
  enabled: false
  # Labels by which your Prometheus selects the last two.
  labels: {}
  # Serve metrics over HTTPS. Create the Secret <Deployment's name>-metrics-tls with tls.crt, tls.key and ca.crt.
  tls: false

serviceAccount:
  create: true
  # Empty for the Deployment's name. The operator's roles are bound to it, even if it is not created.
  name: ""
  annotations: {}

podAnnotations: {}
podLabels: {}

# The defaults meet the `restricted` Pod Security level.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop:
    - ALL

resources:
  requests:
    cpu: "50m"
    memory: "128Mi"
  limits:
    memory: "512Mi"

# Keep it 15 seconds above settings.shutdown.grace.
terminationGracePeriodSeconds: 40

# Such as [{name: OPKIT_RUN_PARALLEL, value: "20"}]. Each option of `opkit run` has a variable.
extraEnv: []
# In addition to those of the chart, which are called tmp, metrics-tls and webhook-tls.
volumes: []
volumeMounts: []

nodeSelector: {}
affinity: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
