apiVersion: example.com/v1
kind: Addon
metadata:
  name: site
  namespace: default
spec:
  title: Welcome
