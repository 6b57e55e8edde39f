apiVersion: v1
kind: Namespace
metadata:
  name: team-red
  annotations:
    mirror.example.com/accept-from: default
---
apiVersion: v1
kind: Namespace
metadata:
  name: team-blue
  annotations:
    mirror.example.com/accept-from: default
