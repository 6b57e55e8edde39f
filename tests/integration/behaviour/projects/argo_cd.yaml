# In the style of Argo CD: an operation beside the spec, preserved values, numbers with formats.
group: argoproj.io
kind: Application
spec:
  type: object
  required: [destination, project]
  properties:
    project: {type: string}
    destination:
      type: object
      properties: {server: {type: string}, namespace: {type: string}, name: {type: string}}
    revisionHistoryLimit: {type: integer, format: int64}
    source:
      type: object
      required: [repoURL]
      properties:
        repoURL: {type: string}
        path: {type: string}
        helm:
          type: object
          properties:
            valuesObject: {type: object, x-kubernetes-preserve-unknown-fields: true}
            parameters:
              type: array
              items: {type: object, properties: {name: {type: string}, value: {type: string}, forceString: {type: boolean}}}
    syncPolicy:
      type: object
      properties:
        automated: {type: object, properties: {prune: {type: boolean}, selfHeal: {type: boolean}}}
        retry: {type: object, properties: {limit: {type: integer, format: int64}}}
        syncOptions: {type: array, items: {type: string}}
objects:
- given:
    project: default
    destination: {namespace: shop}
    source:
      repoURL: https://git.example/shop
      helm: {valuesObject: {image: {tag: 1}, list: [null, {a: {}}]}}
    syncPolicy: {automated: {}, syncOptions: [CreateNamespace=true]}
- given: {project: default, source: {path: x}}
  refused:
  - 'spec.destination: FieldValueRequired: Required value'
  - 'spec.source.repoURL: FieldValueRequired: Required value'
- given:
    project: default
    destination: {}
    source: null
    syncPolicy: {automated: {prune: 'true'}, retry: {limit: 0.5}}
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer with format int64 in spec.syncPolicy.retry.limit'
  - 'spec.syncPolicy.automated.prune: FieldValueTypeInvalid: Invalid value: "string": spec.syncPolicy.automated.prune in
    body must be of type boolean: "string"'
  - 'spec.syncPolicy.retry.limit: FieldValueTypeInvalid: Invalid value: "float64": spec.syncPolicy.retry.limit in body must
    be of type int64: "float64"'
