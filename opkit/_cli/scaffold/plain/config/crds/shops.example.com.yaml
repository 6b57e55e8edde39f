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
              properties:
                replicas:
                  type: integer
