apiVersion: v1
kind: Secret
metadata:
  name: orders-config
stringData:
  POSTGRES_DB: orders
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: example.com/v1
kind: Database
metadata:
  name: orders
spec:
  configSecret: orders-config
  disruptionBudget: true
