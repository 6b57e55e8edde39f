# The kubeconfig that handlers see in a test. The address does not exist: opkit answers its requests in memory.
apiVersion: v1
kind: Config
current-context: simulated
contexts:
  - name: simulated
    context: {cluster: simulated, user: simulated, namespace: default}
clusters:
  - name: simulated
    cluster: {server: "http://simulated-cluster.invalid"}
users:
  - name: simulated
    user: {token: simulated}
