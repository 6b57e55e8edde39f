apiVersion: example.com/v1
kind: Bucket
metadata:
  name: photos
spec:
  provider: default
  copyTo: [reports]
---
apiVersion: example.com/v1
kind: Bucket
metadata:
  name: invoices
spec:
  provider: default
  deletionPolicy: Retain
