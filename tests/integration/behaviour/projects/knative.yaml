# In the style of Knative: a Pod template with a partial schema.
group: serving.knative.dev
kind: Service
spec:
  type: object
  properties:
    template:
      type: object
      properties:
        metadata:
          type: object
          properties: {name: {type: string}, labels: {type: object, additionalProperties: {type: string}}}
          x-kubernetes-preserve-unknown-fields: true
        spec:
          type: object
          required: [containers]
          properties:
            containerConcurrency: {type: integer, format: int64}
            timeoutSeconds: {type: integer, format: int64}
            containers:
              type: array
              items:
                type: object
                properties:
                  name: {type: string}
                  image: {type: string}
                  ports:
                    type: array
                    items:
                      type: object
                      required: [containerPort]
                      properties: {containerPort: {type: integer, format: int32}, name: {type: string}, protocol: {type: string, default: TCP}}
                    x-kubernetes-list-map-keys: [containerPort, protocol]
                    x-kubernetes-list-type: map
    traffic:
      type: array
      items: {type: object, properties: {latestRevision: {type: boolean}, percent: {type: integer, format: int64}, tag: {type: string}}}
objects:
- given:
    template:
      metadata: {labels: {a: b}, annotations: {autoscaling.knative.dev/target: '10'}}
      spec:
        containers:
        - image: hello
          ports: [{containerPort: 8080}, {containerPort: 8080, protocol: UDP}]
  stored:
    template:
      metadata: {annotations: {autoscaling.knative.dev/target: '10'}, labels: {a: b}}
      spec:
        containers:
        - image: hello
          ports: [{containerPort: 8080, protocol: TCP}, {containerPort: 8080, protocol: UDP}]
- given:
    template:
      spec:
        containers:
        - image: hello
          ports: [{containerPort: 8080}, {containerPort: 8080}]
          securityContext: {}
  refused:
  - 'spec.template.spec.containers[0].ports[1]: FieldValueDuplicate: Duplicate value: {"containerPort":8080,"protocol":"TCP"}'
- given: {template: {metadata: {labels: {a: 1}}, spec: {}}, traffic: [{percent: '100'}]}
  refused:
  - 'spec.template.metadata.labels.a: FieldValueTypeInvalid: Invalid value: "integer": spec.template.metadata.labels.a in
    body must be of type string: "integer"'
  - 'spec.template.spec.containers: FieldValueRequired: Required value'
  - 'spec.traffic[0].percent: FieldValueTypeInvalid: Invalid value: "string": spec.traffic[0].percent in body must be of
    type integer: "string"'
