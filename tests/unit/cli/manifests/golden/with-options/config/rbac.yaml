# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop
  namespace: operators
  labels:
    app.kubernetes.io/name: shop
    app.kubernetes.io/managed-by: opkit
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop.operators
  namespace: operators
  labels:
    app.kubernetes.io/name: shop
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
  name: shop.operators
  namespace: operators
  labels:
    app.kubernetes.io/name: shop
    app.kubernetes.io/managed-by: opkit
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop.operators
subjects:
- kind: ServiceAccount
  name: shop
  namespace: operators
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop.operators
  namespace: shop
  labels:
    app.kubernetes.io/name: shop
    app.kubernetes.io/managed-by: opkit
rules:
- apiGroups:
  - ""
  resources:
  - configmaps
  - services
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - apps
  resources:
  - deployments
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - example.com
  resources:
  - webapps
  verbs:
  - get
  - list
  - patch
  - watch
- apiGroups:
  - example.com
  resources:
  - webapps/finalizers
  verbs:
  - update
- apiGroups:
  - example.com
  resources:
  - webapps/status
  verbs:
  - get
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shop.operators
  namespace: shop
  labels:
    app.kubernetes.io/name: shop
    app.kubernetes.io/managed-by: opkit
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop.operators
subjects:
- kind: ServiceAccount
  name: shop
  namespace: operators
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop.operators
  namespace: stage
  labels:
    app.kubernetes.io/name: shop
    app.kubernetes.io/managed-by: opkit
rules:
- apiGroups:
  - ""
  resources:
  - configmaps
  - services
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - apps
  resources:
  - deployments
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - example.com
  resources:
  - webapps
  verbs:
  - get
  - list
  - patch
  - watch
- apiGroups:
  - example.com
  resources:
  - webapps/finalizers
  verbs:
  - update
- apiGroups:
  - example.com
  resources:
  - webapps/status
  verbs:
  - get
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shop.operators
  namespace: stage
  labels:
    app.kubernetes.io/name: shop
    app.kubernetes.io/managed-by: opkit
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop.operators
subjects:
- kind: ServiceAccount
  name: shop
  namespace: operators
