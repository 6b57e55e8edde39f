apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: websites.example.com
spec:
  group: example.com
  scope: Namespaced
  names:
    plural: websites
    singular: website
    kind: Website
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Host
          type: string
          jsonPath: .status.host
        - name: Pages
          type: integer
          jsonPath: .status.pages
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [title, host]
              properties:
                title:
                  type: string
                host:
                  type: string
            status:
              type: object
              properties:
                host:
                  type: string
                pages:
                  type: integer
