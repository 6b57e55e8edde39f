# In the style of Tekton: container templates, parameters that are strings, lists or objects.
group: tekton.dev
kind: Task
spec:
  type: object
  properties:
    description: {type: string}
    params:
      type: array
      x-kubernetes-list-type: atomic
      items:
        type: object
        required: [name]
        properties:
          name: {type: string}
          type: {type: string}
          default: {x-kubernetes-preserve-unknown-fields: true}
          properties: {type: object, additionalProperties: {type: object, properties: {type: {type: string}}}}
    steps:
      type: array
      x-kubernetes-list-type: atomic
      items:
        type: object
        required: [name]
        properties:
          name: {type: string}
          image: {type: string}
          script: {type: string}
          timeout: {type: string}
          env:
            type: array
            x-kubernetes-list-type: atomic
            items: {type: object, required: [name], properties: {name: {type: string}, value: {type: string}}}
          workingDir: {type: string}
objects:
- given:
    params:
    - {name: flags, type: array, default: [-a, -b]}
    - {name: depth, default: '1'}
    - {name: o, type: object, default: {a: b}}
    steps:
    - name: build
      image: golang
      script: go build
      env: [{name: A, value: b}, {name: A, value: c}]
- given:
    params:
    - {name: none, default: null}
    - {name: p, properties: {a: {type: string, title: A}}}
    steps: null
  stored: {params: [{name: none}, {name: p, properties: {a: {type: string}}}]}
- given: {params: {name: x}, steps: [{image: golang, env: [{name: A, value: 1}]}]}
  refused:
  - 'spec.params: FieldValueTypeInvalid: Invalid value: "object": spec.params in body must be of type array: "object"'
  - 'spec.steps[0].env[0].value: FieldValueTypeInvalid: Invalid value: "integer": spec.steps[0].env[0].value in body must
    be of type string: "integer"'
  - 'spec.steps[0].name: FieldValueRequired: Required value'
