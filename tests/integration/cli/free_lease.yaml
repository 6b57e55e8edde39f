# Without this Lease, an operator first waits 15 s for a possible holder.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: test, namespace: default}
spec: {}
