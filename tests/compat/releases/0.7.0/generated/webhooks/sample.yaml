apiVersion: example.com/v1
kind: ShopOperator
metadata:
  name: first
  namespace: default
spec:
  replicas: 2
