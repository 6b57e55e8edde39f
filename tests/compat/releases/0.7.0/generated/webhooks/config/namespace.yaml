# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: v1
kind: Namespace
metadata:
  name: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
    pod-security.kubernetes.io/enforce: restricted
    kubernetes.io/metadata.name: shopoperator-operator-system
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
