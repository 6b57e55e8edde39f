# In the style of Argo Workflows: mostly free-form, but nested fields with a schema are pruned.
group: workflows.argoproj.io
kind: Workflow
spec:
  type: object
  x-kubernetes-preserve-unknown-fields: true
  x-kubernetes-map-type: atomic
  properties:
    entrypoint: {type: string}
    arguments:
      type: object
      properties:
        parameters:
          type: array
          items:
            type: object
            required: [name]
            properties: {name: {type: string}, value: {x-kubernetes-int-or-string: true}, enum: {type: array, items: {type: string}}}
    templates:
      type: array
      items:
        type: object
        x-kubernetes-preserve-unknown-fields: true
        properties: {name: {type: string}, container: {type: object, x-kubernetes-preserve-unknown-fields: true}}
objects:
- given:
    entrypoint: main
    templates:
    - name: main
      steps: [[{name: a, template: b}]]
      container: {image: x, resources: {limits: {cpu: 1}}}
- given:
    entrypoint: main
    arguments: {parameters: [{name: n, value: 5, default: 1}], artifacts: []}
    onExit: {deep: {er: null}}
  stored:
    arguments: {parameters: [{name: n, value: 5}]}
    entrypoint: main
    onExit: {deep: {er: null}}
- given: {entrypoint: [main], arguments: {parameters: [{value: 1.5}]}}
  refused:
  - 'spec.arguments.parameters[0].name: FieldValueRequired: Required value'
  - 'spec.arguments.parameters[0].value: FieldValueTypeInvalid: Invalid value: "number": spec.arguments.parameters[0].value
    in body must be of type integer,string: "number"'
  - 'spec.entrypoint: FieldValueTypeInvalid: Invalid value: "array": spec.entrypoint in body must be of type string: "array"'
