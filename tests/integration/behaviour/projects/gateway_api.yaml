# In the style of the Gateway API: a protected group, defaults everywhere, rules in CEL.
group: gateway.networking.k8s.io
kind: HTTPRoute
annotations: {api-approved.kubernetes.io: 'https://github.com/kubernetes-sigs/gateway-api/pull/4000'}
spec:
  type: object
  properties:
    hostnames:
      type: array
      maxItems: 16
      items: {type: string, minLength: 1, maxLength: 253, pattern: '^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
    rules:
      type: array
      maxItems: 16
      default: [{matches: [{path: {type: PathPrefix, value: /}}]}]
      items:
        type: object
        properties:
          matches:
            type: array
            maxItems: 8
            default: [{path: {type: PathPrefix, value: /}}]
            items:
              type: object
              properties:
                path:
                  type: object
                  default: {type: PathPrefix, value: /}
                  properties:
                    type: {type: string, default: PathPrefix, enum: [Exact, PathPrefix, RegularExpression]}
                    value: {type: string, default: /, maxLength: 1024}
                  x-kubernetes-validations:
                  - message: value must be an absolute path and start with '/' when type one of ['Exact', 'PathPrefix']
                    rule: '(self.type in [''Exact'',''PathPrefix'']) ? self.value.startsWith(''/'') : true'
          backendRefs:
            type: array
            maxItems: 16
            items:
              type: object
              required: [name]
              properties:
                group: {type: string, default: ''}
                kind: {type: string, default: Service}
                name: {type: string, minLength: 1}
                port: {type: integer, format: int32, minimum: 1, maximum: 65535}
                weight: {type: integer, format: int32, default: 1, minimum: 0}
              x-kubernetes-validations:
              - {message: Must have port for Service reference, rule: '(size(self.group) == 0 && self.kind == ''Service'') ? has(self.port) : true'}
objects:
- given: {}
  stored: {rules: [{matches: [{path: {type: PathPrefix, value: /}}]}]}
- given: {hostnames: ['*.example.com'], rules: [{backendRefs: [{name: api, port: 80}]}]}
  stored:
    hostnames: ['*.example.com']
    rules:
    - backendRefs: [{group: '', kind: Service, name: api, port: 80, weight: 1}]
      matches: [{path: {type: PathPrefix, value: /}}]
- given:
    rules:
    - matches: [{}, {path: {type: Exact}}]
      backendRefs: [{name: bucket, kind: Bucket}]
  stored:
    rules:
    - backendRefs: [{group: '', kind: Bucket, name: bucket, weight: 1}]
      matches: [{path: {type: PathPrefix, value: /}}, {path: {type: Exact, value: /}}]
- given: {rules: [{matches: [{path: {value: api}}], backendRefs: [{name: api}]}]}
  refused:
  - 'spec.rules[0].backendRefs[0]: FieldValueInvalid: Invalid value: Must have port for Service reference'
  - 'spec.rules[0].matches[0].path: FieldValueInvalid: Invalid value: value must be an absolute path and start with ''/''
    when type one of [''Exact'', ''PathPrefix'']'
- given:
    hostnames: [Example, '']
    rules: [{matches: [{path: {type: Glob}}], backendRefs: [{port: 0, weight: -1}]}]
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: null: some validation rules were not checked because the object was invalid;
    correct the existing errors to complete validation'
  - 'spec.hostnames[0]: FieldValueInvalid: Invalid value: "Example": spec.hostnames[0] in body should match ''^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'''
  - 'spec.hostnames[1]: FieldValueInvalid: Invalid value: "": spec.hostnames[1] in body should be at least 1 chars long'
  - 'spec.rules[0].backendRefs[0].name: FieldValueRequired: Required value'
  - 'spec.rules[0].backendRefs[0].port: FieldValueInvalid: Invalid value: 0: spec.rules[0].backendRefs[0].port in body should
    be greater than or equal to 1'
  - 'spec.rules[0].backendRefs[0].weight: FieldValueInvalid: Invalid value: -1: spec.rules[0].backendRefs[0].weight in body
    should be greater than or equal to 0'
  - 'spec.rules[0].matches[0].path.type: FieldValueNotSupported: Unsupported value: "Glob": supported values: "Exact", "PathPrefix",
    "RegularExpression"'
