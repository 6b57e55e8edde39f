# Which fields are pruned, and which are preserved.
- rule: Unknown fields are dropped
  schema: {type: object, properties: {a: {type: string}}}
  objects:
  - {given: {f: {a: x, b: 1}}, stored: {f: {a: x}}}
  - {given: {f: {b: {c: 1}}}, stored: {f: {}}}
- rule: An object without properties holds nothing
  schema: {type: object}
  objects:
  - {given: {f: {a: 1}}, stored: {f: {}}}
- rule: An object with additionalProperties true holds fields, but nothing below them
  schema: {type: object, additionalProperties: true}
  objects:
  - given: {f: {a: {b: 1}, c: 1, d: [{e: 1}]}}
    stored: {f: {a: {}, c: 1, d: [{}]}}
- rule: An object with additionalProperties false holds nothing
  schema: {type: object, additionalProperties: false}
  objects:
  - given: {f: {a: 1}}
    refused: ['f: FieldValueInvalid: Invalid value: "a": f.a in body is a forbidden property']
- rule: Empty properties beside additionalProperties
  schema: {type: object, properties: {}, additionalProperties: {type: string}}
  objects:
  - {given: {f: {a: x}}, stored: {f: {a: x}}}
- rule: A map's values are pruned
  schema:
    type: object
    additionalProperties: {type: object, properties: {a: {type: integer}}}
  objects:
  - {given: {f: {x: {a: 1, b: 2}}}, stored: {f: {x: {a: 1}}}}
- rule: Items are pruned
  schema: {type: array, items: {type: object, properties: {a: {type: integer}}}}
  objects:
  - {given: {f: [{a: 1, b: 2}, {c: 1}]}, stored: {f: [{a: 1}, {}]}}
- rule: Unknown fields are preserved where told, at every depth
  schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
  objects:
  - {given: {f: {a: {b: [{c: 1}]}}}, stored: {f: {a: {b: [{c: 1}]}}}}
- rule: What is described within the preserved is pruned again
  schema:
    type: object
    properties: {a: {type: object, properties: {b: {type: integer}}}}
    x-kubernetes-preserve-unknown-fields: true
  objects:
  - given: {f: {a: {b: 1, c: 1}, d: {e: 1}}}
    stored: {f: {a: {b: 1}, d: {e: 1}}}
- rule: 'Preserved without a type: anything'
  schema: {x-kubernetes-preserve-unknown-fields: true}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: a}, stored: {f: a}}
  - {given: {f: [1, {a: null}]}, stored: {f: [1, {a: null}]}}
  - {given: {f: {a: {b: 1}}}, stored: {f: {a: {b: 1}}}}
  - {given: {f: null}, stored: {}}
  - {given: {f: true}, stored: {f: true}}
- rule: Preserved items
  schema: {type: array, items: {x-kubernetes-preserve-unknown-fields: true}}
  objects:
  - {given: {f: [1, a, {a: 1}]}, stored: {f: [1, a, {a: 1}]}}
- rule: A preserved map's values
  schema: {type: object, additionalProperties: {x-kubernetes-preserve-unknown-fields: true}}
  objects:
  - {given: {f: {a: {b: 1}, c: 1}}, stored: {f: {a: {b: 1}, c: 1}}}
- rule: Nulls among the preserved stay
  schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
  objects:
  - {given: {f: {a: null, b: [null]}}, stored: {f: {a: null, b: [null]}}}
- rule: An embedded resource keeps apiVersion, kind and metadata
  schema:
    type: object
    properties: {spec: {type: object, properties: {a: {type: integer}}}}
    x-kubernetes-embedded-resource: true
  objects:
  - given:
      f:
        apiVersion: v1
        kind: Pod
        metadata: {name: x, labels: {a: b}, wibble: 1}
        spec: {a: 1, b: 2}
        status: {}
    stored:
      f:
        apiVersion: v1
        kind: Pod
        metadata: {labels: {a: b}, name: x}
        spec: {a: 1}
- rule: Fields named in alternatives alone are no fields
  schema:
    type: object
    properties: {a: {type: string}, b: {type: string}}
    anyOf: [{properties: {a: {minLength: 1}}}]
  objects:
  - {given: {f: {a: x, c: 1}}, stored: {f: {a: x}}}
