# The CRD of the custom resource. It is not generated, so edit it here.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: shops.example.com
spec:
  group: example.com
  scope: Namespaced
  names:
    kind: Shop
    plural: shops
    singular: shop
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Ready
          type: string
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Reason
          type: string
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          type: object
          properties:
            metadata:
              type: object
              properties:
                # Children get this name, so it must be short, and without dots.
                name:
                  type: string
                  maxLength: 52
                  pattern: ^[a-z][-a-z0-9]*$
            spec:
              description: Desired state.
              type: object
              default: {}
              properties:
                image:
                  type: string
                  minLength: 1
                  default: registry.k8s.io/pause:3.10
                replicas:
                  type: integer
                  minimum: 0
                  maximum: 100
                  default: 1
            status:
              description: Observed state.
              type: object
              # Without this default, a new object looks healthy to Helm and Flux.
              default:
                observedGeneration: -1
              properties:
                replicas:
                  type: integer
                observedGeneration:
                  type: integer
                  format: int64
                  default: -1
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string, format: date-time}
                      observedGeneration: {type: integer, format: int64}
