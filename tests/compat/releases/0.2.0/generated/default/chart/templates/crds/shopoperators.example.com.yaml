{{- /* Made by opkit generate helm (checksum 43f6ec80f941): change the handlers or its options, and run it again. */}}
{{- if $.Values.crds.enabled }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: shopoperators.example.com
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  group: example.com
  names:
    kind: ShopOperator
    listKind: ShopOperatorList
    plural: shopoperators
    singular: shopoperator
  scope: Namespaced
  versions:
  - name: v1
    schema:
      openAPIV3Schema:
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: The desired state of the ShopOperator.
            properties:
              image:
                default: registry.k8s.io/pause:3.10
                type: string
              replicas:
                default: 1
                format: int64
                maximum: 100
                minimum: 0
                type: integer
            type: object
          status:
            description: The observed state of the ShopOperator.
            properties:
              replicas:
                format: int64
                type: integer
            type: object
        type: object
    served: true
    storage: true
    subresources:
      status: {}
{{- end }}
