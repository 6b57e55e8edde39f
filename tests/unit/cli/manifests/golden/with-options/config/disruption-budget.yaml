# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
  namespace: operators
  labels:
    app.kubernetes.io/name: shop
    app.kubernetes.io/managed-by: opkit
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
