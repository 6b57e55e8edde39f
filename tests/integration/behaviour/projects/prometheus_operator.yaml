# In the style of prometheus-operator: int-or-string, duration patterns, nested required fields.
group: monitoring.coreos.com
kind: PrometheusRule
spec:
  type: object
  properties:
    groups:
      type: array
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items:
        type: object
        required: [name]
        properties:
          name: {type: string, minLength: 1}
          interval: {type: string, pattern: '^(0|(([0-9]+)y)?(([0-9]+)w)?(([0-9]+)d)?(([0-9]+)h)?(([0-9]+)m)?(([0-9]+)s)?(([0-9]+)ms)?)$'}
          limit: {type: integer}
          rules:
            type: array
            items:
              type: object
              required: [expr]
              properties:
                alert: {type: string}
                record: {type: string}
                expr:
                  anyOf: [{type: integer}, {type: string}]
                  x-kubernetes-int-or-string: true
                for: {type: string, minLength: 1}
                labels: {type: object, additionalProperties: {type: string}}
objects:
- given:
    groups:
    - name: up
      interval: 1m30s
      rules: [{alert: Down, expr: up == 0, for: 5m, labels: {severity: page}}]
- given: {groups: [{name: one, rules: [{record: always, expr: 1}]}]}
- given:
    groups: [{name: up, interval: 1 minute, rules: [{alert: Down}]}, {name: up}]
  refused:
  - 'spec.groups[0].interval: FieldValueInvalid: Invalid value: "1 minute": spec.groups[0].interval in body should match
    ''^(0|(([0-9]+)y)?(([0-9]+)w)?(([0-9]+)d)?(([0-9]+)h)?(([0-9]+)m)?(([0-9]+)s)?(([0-9]+)ms)?)$'''
  - 'spec.groups[0].rules[0].expr: FieldValueRequired: Required value'
  - 'spec.groups[1]: FieldValueDuplicate: Duplicate value: {"name":"up"}'
- given: {groups: [{name: up, rules: [{expr: 1.5, labels: {severity: 1}}]}]}
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: "": "spec.groups[0].rules[0].expr" must validate at least one schema (anyOf)'
  - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer (default format) in spec.groups[0].rules[0].expr'
  - 'spec.groups[0].rules[0].expr: FieldValueTypeInvalid: Invalid value: "number": spec.groups[0].rules[0].expr in body
    must be of type integer,string: "number"'
  - 'spec.groups[0].rules[0].expr: FieldValueTypeInvalid: Invalid value: "number": spec.groups[0].rules[0].expr in body
    must be of type integer: "number"'
  - 'spec.groups[0].rules[0].labels.severity: FieldValueTypeInvalid: Invalid value: "integer": spec.groups[0].rules[0].labels.severity
    in body must be of type string: "integer"'
- given: {groups: [{name: ''}, {rules: []}]}
  refused:
  - 'spec.groups[0].name: FieldValueInvalid: Invalid value: "": spec.groups[0].name in body should be at least 1 chars long'
  - 'spec.groups[1].name: FieldValueRequired: Required value'
