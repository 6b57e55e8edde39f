# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: shops.example.com
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  group: example.com
  names:
    kind: Shop
    listKind: ShopList
    plural: shops
    shortNames:
    - sh
    singular: shop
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
            description: What a shop wants.
            properties:
              rooms:
                default: 1
                format: int64
                maximum: 10
                minimum: 1
                type: integer
              tag:
                default: "1e3"
                description: |-
                  Looks like a number,
                  and is none.
                type: string
            type: object
          status:
            properties:
              open:
                type: boolean
            type: object
        type: object
    served: true
    storage: true
    subresources:
      status: {}
