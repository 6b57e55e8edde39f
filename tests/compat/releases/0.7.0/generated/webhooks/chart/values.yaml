# Made by opkit generate helm (checksum 1acc88d83fc5), which keeps this file once you edit it.

# Pods. More than one needs leader election, unless the operator has only webhooks.
replicaCount: 2

image:
  # Without the tag.
  repository: "shopoperator-operator"
  # Empty for the chart's appVersion. To pin a tag, add its digest, as in v1@sha256:...
  tag: "latest"
  # Such as sha256:...; it takes precedence over any tag.
  digest: ""
  # Always, IfNotPresent or Never. Empty for the default of Kubernetes, which depends on the tag.
  pullPolicy: ""

imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""
# Annotations for every object of the chart. Those of the pods are podAnnotations.
commonAnnotations: {}

# One name in each item, or a pattern such as "team-*" or "team-*,!*-test". Empty for all namespaces.
# An exclusion belongs into the item that it narrows.
# The operator gets a Role in each named namespace, which must exist, and otherwise a ClusterRole.
watchNamespaces: ["shop"]

leaderElection:
  # none, single (one leader), or sharded (the replicas shard the objects).
  # With none, two pods can reconcile one object after an eviction.
  # `helm upgrade` stops the old pods when this changes. With `helm template`, first upgrade to replicaCount: 0.
  mode: "single"
  # With one replica, stop the old pod before the new one starts, in case it has no leader election.
  recreate: false
  # Empty for the Deployment's name and namespace.
  leaseName: ""
  leaseNamespace: ""

podDisruptionBudget:
  # Evict one of several replicas at a time. It needs Kubernetes 1.27, and is omitted if the pods already have a budget.
  enabled: true

crds:
  # Install and upgrade the CRDs. Only one release in a cluster can do so. Helm never deletes them.
  enabled: true

webhooks:
  # What issues the certificate, if the operator has webhooks: auto (the operator itself), or cert-manager.
  certificates: "auto"

monitoring:
  # Create a Service, a ServiceMonitor and a PrometheusRule, for the Prometheus operator.
  enabled: true
  # Labels by which your Prometheus selects the last two.
  labels: {}
  # Serve metrics over HTTPS. Create the Secret <Deployment's name>-metrics-tls with tls.crt, tls.key and ca.crt.
  tls: false
  # Require a token for the metrics: kubernetes for a cluster token, which needs ClusterRoles, or a path such as
  # /etc/metrics-token/token for the key `token` of your Secret <Deployment's name>-metrics-token.
  # The Secret is mounted over the path's directory, which can't be one that is in use, such as /etc or /tmp.
  # Both use HTTPS. Without tls, the certificate is self-signed, and Prometheus does not verify it.
  token: ""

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
# These override the chart's own variables and options, except for the options that other values set.
extraEnv: []
# In addition to those of the chart, which are called tmp, metrics-tls, metrics-token and webhook-tls.
volumes: []
volumeMounts: []

nodeSelector: {}
# With leader election or only webhooks, the pods prefer different nodes, unless this has a podAntiAffinity.
affinity: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""

userRoles:
  # Create viewer and editor ClusterRoles for the operator's own kinds: none, always, or auto, which omits them
  # if watchNamespaces has only names. Empty for none, unless they are aggregated.
  mode: "auto"
  # Create them unless the mode is none, and aggregate those of namespaced kinds into view, edit and admin.
  aggregate: false

networkPolicy:
  # Admit only probes, metrics requests, webhook calls and other replicas. Egress is not restricted.
  enabled: false
  # Namespaces and CIDRs that can read the metrics, besides the release's namespace.
  metricsFrom: []
  # Namespaces and CIDRs from which the API server calls the webhooks. Empty leaves that port open to all.
  webhookFrom: []
