apiVersion: v1
kind: Namespace
metadata:
  name: storage
---
apiVersion: v1
kind: Namespace
metadata:
  name: reports
---
apiVersion: v1
kind: Secret
metadata:
  name: credentials
  namespace: storage
stringData:
  apiKey: first-sample-key
---
apiVersion: example.com/v1
kind: ProviderConfig
metadata:
  name: default
spec:
  credentials:
    namespace: storage
    name: credentials
  copyNamespaces: [reports]
