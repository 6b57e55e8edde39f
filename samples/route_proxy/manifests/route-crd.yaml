# This stands for the CRD that the other project installs. It has fields that models.py omits.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: routes.routing.example.org
spec:
  group: routing.example.org
  scope: Namespaced
  names: {plural: routes, singular: route, kind: Route}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [service]
              properties:
                service: {type: string, maxLength: 63, pattern: "^[a-z]([-a-z0-9]*[a-z0-9])?$"}
                port: {type: integer, minimum: 1, maximum: 65535, default: 80}
                timeoutSeconds: {type: integer}
            status:
              type: object
              properties:
                parents:
                  type: array
                  maxItems: 32
                  items:
                    type: object
                    required: [controller, namespace, name]
                    properties:
                      controller: {type: string}
                      namespace: {type: string}
                      name: {type: string}
                      path: {type: string}
                      message: {type: string}
