# In the style of CloudNativePG: quantities as int-or-string with a pattern, defaults, rules between fields.
group: postgresql.cnpg.io
kind: Cluster
spec:
  type: object
  required: [instances]
  properties:
    instances: {type: integer, default: 1, minimum: 1}
    imageName: {type: string}
    minSyncReplicas: {type: integer, default: 0, minimum: 0}
    maxSyncReplicas: {type: integer, default: 0, minimum: 0}
    storage:
      type: object
      properties: {size: {type: string}, storageClass: {type: string}, resizeInUseVolumes: {type: boolean, default: true}}
    resources:
      type: object
      properties:
        limits:
          type: object
          additionalProperties:
            anyOf: [{type: integer}, {type: string}]
            pattern: '^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$'
            x-kubernetes-int-or-string: true
    managed:
      type: object
      properties:
        roles:
          type: array
          items:
            type: object
            required: [name]
            properties:
              name: {type: string}
              ensure: {type: string, default: present, enum: [present, absent]}
              connectionLimit: {type: integer, format: int64, default: -1}
              validUntil: {type: string, format: date-time}
objects:
- given: {storage: {size: 1Gi}, resources: {limits: {cpu: 2, memory: 1.5Gi}}}
  stored:
    instances: 1
    maxSyncReplicas: 0
    minSyncReplicas: 0
    resources: {limits: {cpu: 2, memory: 1.5Gi}}
    storage: {resizeInUseVolumes: true, size: 1Gi}
- given:
    instances: 3
    storage: null
    managed: {roles: [{name: app, validUntil: '2030-01-01T00:00:00Z'}]}
  stored:
    instances: 3
    managed:
      roles:
      - connectionLimit: -1
        ensure: present
        name: app
        validUntil: '2030-01-01T00:00:00Z'
    maxSyncReplicas: 0
    minSyncReplicas: 0
- given:
    instances: 0
    resources: {limits: {cpu: lots, memory: 0.5}}
    managed: {roles: [{ensure: maybe, validUntil: soon}]}
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: "": "spec.resources.limits.memory" must validate at least one schema (anyOf)'
  - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer (default format) in spec.resources.limits.memory'
  - 'spec.instances: FieldValueInvalid: Invalid value: 0: spec.instances in body should be greater than or equal to 1'
  - 'spec.managed.roles[0].ensure: FieldValueNotSupported: Unsupported value: "maybe": supported values: "present", "absent"'
  - 'spec.managed.roles[0].name: FieldValueRequired: Required value'
  - 'spec.managed.roles[0].validUntil: FieldValueTypeInvalid: Invalid value: "soon": spec.managed.roles[0].validUntil in
    body must be of type date-time: "soon"'
  - 'spec.resources.limits.cpu: FieldValueInvalid: Invalid value: "lots": spec.resources.limits.cpu in body should match
    ''^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$'''
  - 'spec.resources.limits.memory: FieldValueTypeInvalid: Invalid value: "number": spec.resources.limits.memory in body
    must be of type integer,string: "number"'
  - 'spec.resources.limits.memory: FieldValueTypeInvalid: Invalid value: "number": spec.resources.limits.memory in body
    must be of type integer: "number"'
