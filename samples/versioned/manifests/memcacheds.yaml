apiVersion: example.com/v1
kind: Memcached
metadata:
  name: sessions
spec:
  replicas: 2
  memory:
    megabytes: 128
    whenFull: Reject
---
apiVersion: example.com/v1alpha1
kind: Memcached
metadata:
  name: pages
spec:
  size: 3
  megabytes: 32
