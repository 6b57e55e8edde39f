# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: shopoperator-operator
  labels:
    app.kubernetes.io/name: shopoperator-operator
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
  - shopoperators
  verbs:
  - get
  - list
  - patch
  - watch
- apiGroups:
  - example.com
  resources:
  - shopoperators/finalizers
  verbs:
  - update
- apiGroups:
  - example.com
  resources:
  - shopoperators/status
  verbs:
  - get
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: shopoperator-operator
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: shopoperator-operator
subjects:
- kind: ServiceAccount
  name: shopoperator-operator
  namespace: shopoperator-operator-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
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
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shopoperator-operator
subjects:
- kind: ServiceAccount
  name: shopoperator-operator
  namespace: shopoperator-operator-system
