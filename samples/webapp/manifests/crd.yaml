apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: webapps.example.com
spec:
  group: example.com
  scope: Namespaced
  names:
    plural: webapps
    singular: webapp
    kind: WebApp
    shortNames: [wa]
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Host
          type: string
          jsonPath: .spec.host
        - name: Wanted
          type: integer
          jsonPath: .status.replicas
        - name: Available
          type: integer
          jsonPath: .status.readyReplicas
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
                # The Service gets this name, so it must start with a letter and have no dots.
                name:
                  type: string
                  maxLength: 63
                  pattern: ^[a-z][-a-z0-9]*$
            spec:
              type: object
              properties:
                image:
                  type: string
                  minLength: 1
                replicas:
                  type: integer
                  minimum: 0
                  maximum: 2147483647  # a Deployment's limit
                host:
                  description: The external DNS name of the application.
                  type: string
                  minLength: 1
                settings:
                  description: Environment variables of the application.
                  type: object
                  additionalProperties:
                    type: string
                contact:
                  description: A contact for this application. The operator ignores it.
                  type: string
                paused:
                  description: Whether to stop reconciling this WebApp.
                  type: boolean
            status:
              type: object
              default: {observedGeneration: -1}  # a new object is not healthy yet
              properties:
                host:
                  type: string
                replicas:
                  type: integer
                readyReplicas:
                  type: integer
                observedGeneration:
                  type: integer
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type:
                        type: string
                      status:
                        type: string
                        enum: ["True", "False", "Unknown"]
                      reason:
                        type: string
                      message:
                        type: string
                      lastTransitionTime:
                        type: string
                        format: date-time
                      observedGeneration:
                        type: integer
