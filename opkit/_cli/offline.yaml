# The kubeconfig that handlers see in `opkit check` and `opkit generate`. Its server does not exist.
apiVersion: v1
kind: Config
current-context: none
contexts:
  - name: none
    context: {cluster: none, user: none, namespace: default}
clusters:
  - name: none
    cluster: {server: "http://no-cluster.invalid"}
users:
  - name: none
    user: {token: none}
