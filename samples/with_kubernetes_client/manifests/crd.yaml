apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: disks.example.com
spec:
  group: example.com
  scope: Namespaced
  names:
    plural: disks
    singular: disk
    kind: Disk
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Size
          type: string
          jsonPath: .spec.size
        - name: Phase
          type: string
          jsonPath: .status.phase
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [size]
              properties:
                size:
                  type: string
                  # A claim must request more than zero.
                  pattern: ^([1-9][0-9]*(\.[0-9]+)?|0\.0*[1-9][0-9]*)(Ki|Mi|Gi|Ti|Pi|Ei)?$
            status:
              type: object
              properties:
                size:
                  type: string
                phase:
                  type: string
