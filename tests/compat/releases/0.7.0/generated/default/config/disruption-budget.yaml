# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: shopoperator-operator
