# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: shopoperator-operator-webhook
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
webhooks:
- name: validate.shopoperators.example.com
  admissionReviewVersions:
  - v1
  clientConfig:
    service:
      namespace: shopoperator-operator-system
      name: shopoperator-operator-webhook
      port: 443
      path: /validate/validate.shopoperators.example.com
  rules:
  - apiGroups:
    - example.com
    apiVersions:
    - v1
    operations:
    - CREATE
    - UPDATE
    resources:
    - shopoperators
    scope: Namespaced
  matchPolicy: Equivalent
  failurePolicy: Fail
  timeoutSeconds: 5
  sideEffects: None
  namespaceSelector:
    matchExpressions:
    - key: kubernetes.io/metadata.name
      operator: In
      values:
      - shop
