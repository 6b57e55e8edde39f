apiVersion: example.com/v1
kind: Shop
metadata:
  name: first
  namespace: default
spec:
  replicas: 2
