# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: shopoperator-operator:shopoperators.example.com-viewer
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
rules:
- apiGroups:
  - example.com
  resources:
  - shopoperators
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - example.com
  resources:
  - shopoperators/status
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: shopoperator-operator:shopoperators.example.com-editor
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
rules:
- apiGroups:
  - example.com
  resources:
  - shopoperators
  verbs:
  - create
  - delete
  - deletecollection
  - get
  - list
  - patch
  - update
  - watch
- apiGroups:
  - example.com
  resources:
  - shopoperators/status
  verbs:
  - get
