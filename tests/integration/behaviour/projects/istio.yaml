# In the style of Istio: exactly one of several fields, expressed with not and anyOf.
group: networking.istio.io
kind: VirtualService
spec:
  type: object
  properties:
    hosts: {type: array, items: {type: string}}
    http:
      type: array
      items:
        type: object
        properties:
          name: {type: string}
          timeout: {type: string}
          match:
            type: array
            items:
              type: object
              properties:
                uri:
                  type: object
                  properties: {exact: {type: string}, prefix: {type: string}, regex: {type: string}}
                  oneOf:
                  - not: {anyOf: [{required: [exact]}, {required: [prefix]}, {required: [regex]}]}
                  - required: [exact]
                  - required: [prefix]
                  - required: [regex]
          route:
            type: array
            items:
              type: object
              required: [destination]
              properties:
                weight: {type: integer, format: int32}
                destination:
                  type: object
                  required: [host]
                  properties:
                    host: {type: string}
                    port: {type: object, properties: {number: {type: integer, minimum: 0, maximum: 4294967295}}}
objects:
- given:
    hosts: [shop]
    http:
    - match: [{uri: {prefix: /api}}]
      route: [{destination: {host: api, port: {number: 80}}}]
- given: {http: [{match: [{uri: {}}]}]}
- given: {http: [{match: [{uri: {prefix: /a, exact: /a}}]}]}
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: "": "spec.http[0].match[0].uri" must validate one and only one schema (oneOf).
    Found 2 valid alternatives'
- given:
    http:
    - match: [{uri: {prefix: 1}}]
      route: [{weight: 1.5}, {destination: {port: {number: -1}}}]
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer with format int32 in spec.http[0].route[0].weight'
  - 'spec.http[0].match[0].uri.prefix: FieldValueTypeInvalid: Invalid value: "integer": spec.http[0].match[0].uri.prefix
    in body must be of type string: "integer"'
  - 'spec.http[0].route[0].destination: FieldValueRequired: Required value'
  - 'spec.http[0].route[0].weight: FieldValueTypeInvalid: Invalid value: "float64": spec.http[0].route[0].weight in body
    must be of type int32: "float64"'
  - 'spec.http[0].route[1].destination.host: FieldValueRequired: Required value'
  - 'spec.http[0].route[1].destination.port.number: FieldValueInvalid: Invalid value: -1: spec.http[0].route[1].destination.port.number
    in body should be greater than or equal to 0'
