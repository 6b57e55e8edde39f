# Pods. More than one needs leader election, unless the operator has only webhooks.
replicaCount: $replicaCount

image:
  # Without the tag.
  repository: $image_repository
  # Empty for the chart's appVersion.
  tag: $image_tag
  # Such as sha256:...; it takes precedence over the tag.
  digest: $image_digest
  # Always, IfNotPresent or Never. Empty for the default of Kubernetes, which depends on the tag.
  pullPolicy: ""

imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""

# One name in each item, or a pattern such as "team-*" or "team-*,!*-test". Empty for all namespaces.
# The operator gets a Role in each named namespace, which must exist, and otherwise a ClusterRole.
watchNamespaces: $watchNamespaces

leaderElection:
  # none, single (one leader), or sharded (the replicas shard the objects).
  # Before you change it for a running release, upgrade to replicaCount: 0, so that no two pods reconcile one object.
  mode: $leaderElection_mode
  # Empty for the Deployment's name and namespace.
  leaseName: $leaderElection_leaseName
  leaseNamespace: $leaderElection_leaseNamespace

crds:
  # Install and upgrade the CRDs. Only one release in a cluster can do so. Helm never deletes them.
  enabled: true

webhooks:
  # What issues the certificate, if the operator has webhooks: auto (the operator itself), or cert-manager.
  certificates: $webhooks_certificates

monitoring:
  # Create a Service, a ServiceMonitor and a PrometheusRule, for the Prometheus operator.
  enabled: $monitoring_enabled
  # Labels by which your Prometheus selects the last two.
  labels: {}
  # Serve metrics over HTTPS. Create the Secret <Deployment's name>-metrics-tls with tls.crt, tls.key and ca.crt.
  tls: $monitoring_tls

serviceAccount:
  create: true
  # Empty for the Deployment's name. The operator's roles are bound to it, even if it is not created.
  name: ""
  annotations: {}

podAnnotations: {}
podLabels: {}

# The defaults meet the `restricted` Pod Security level.
podSecurityContext: $podSecurityContext
securityContext: $securityContext

resources: $resources

# Keep it 15 seconds above settings.shutdown.grace.
terminationGracePeriodSeconds: $terminationGracePeriodSeconds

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
