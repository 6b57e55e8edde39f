# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop-operator
  namespace: shop-operator-system
  labels:
    app.kubernetes.io/name: shop-operator
    app.kubernetes.io/managed-by: opkit
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: shop-operator
  labels:
    app.kubernetes.io/name: shop-operator
    app.kubernetes.io/managed-by: opkit
rules:
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - apiextensions.k8s.io
  resources:
  - customresourcedefinitions
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - example.com
  resources:
  - shops
  verbs:
  - get
  - list
  - patch
  - watch
- apiGroups:
  - example.com
  resources:
  - shops/finalizers
  verbs:
  - update
- apiGroups:
  - example.com
  resources:
  - shops/status
  verbs:
  - get
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: shop-operator
  labels:
    app.kubernetes.io/name: shop-operator
    app.kubernetes.io/managed-by: opkit
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: shop-operator
subjects:
- kind: ServiceAccount
  name: shop-operator
  namespace: shop-operator-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop-operator
  namespace: shop-operator-system
  labels:
    app.kubernetes.io/name: shop-operator
    app.kubernetes.io/managed-by: opkit
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
  - get
  - list
  - update
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shop-operator
  namespace: shop-operator-system
  labels:
    app.kubernetes.io/name: shop-operator
    app.kubernetes.io/managed-by: opkit
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop-operator
subjects:
- kind: ServiceAccount
  name: shop-operator
  namespace: shop-operator-system
