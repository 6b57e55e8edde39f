# Objects stored before a schema change: pruned and defaulted on read, and validated only where they change.
- rule: Fields that are no more are not read
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after: {type: object, properties: {b: {type: integer}}}
  object: {f: {a: x, b: 1}}
  read: {f: {b: 1}}
  updates:
  - {given: {f: {b: 2}}, stored: {f: {b: 2}}}
- rule: New defaults are read
  before: {type: object, properties: {b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string, default: x}, b: {type: integer}}
  object: {f: {b: 1}}
  read: {f: {a: x, b: 1}}
  updates:
  - {given: {f: {b: 2}}, stored: {f: {a: x, b: 2}}}
  - {given: {f: {a: null}}, stored: {f: {a: x, b: 1}}}
- rule: A new default of a whole object
  before: {type: object, properties: {b: {type: integer}}}
  after:
    type: object
    properties:
      b: {type: integer}
      c: {type: object, properties: {d: {type: integer, default: 1}}, default: {}}
  object: {f: {}}
  read: {f: {c: {d: 1}}}
  updates:
  - {given: {}, stored: {f: {c: {d: 1}}}}
- rule: A default that was stored stays when it changes
  before:
    type: object
    properties: {a: {type: string, default: x}, b: {type: integer}}
  after:
    type: object
    properties: {a: {type: string, default: y}, b: {type: integer}}
  object: {f: {}}
  read: {f: {a: x}}
  updates:
  - {given: {f: {a: null}}, stored: {f: {a: y}}}
- rule: 'A stricter limit: what is not touched may stay'
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string, maxLength: 2}, b: {type: integer}}
  object: {f: {a: long}}
  read: {f: {a: long}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {a: long, b: 1}}}
  - given: {f: {a: longer}}
    refused: ['f.a: FieldValueTooLong: Too long: may not be more than 2 bytes']
  - {given: {f: {a: ok}}, stored: {f: {a: ok}}}
  - {given: {f: {a: long}}, stored: {f: {a: long}}}
- rule: A stricter enum
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string, enum: [x]}, b: {type: integer}}
  object: {f: {a: y}}
  read: {f: {a: y}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {a: y, b: 1}}}
  - given: {f: {a: z}}
    refused: ['f.a: FieldValueNotSupported: Unsupported value: "z": supported values: "x"']
- rule: A stricter pattern
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string, pattern: ^x}, b: {type: integer}}
  object: {f: {a: y}}
  read: {f: {a: y}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {a: y, b: 1}}}
  - given: {f: {a: z}}
    refused: ['f.a: FieldValueInvalid: Invalid value: "z": f.a in body should match ''^x''']
- rule: A new format
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string, format: ipv4}, b: {type: integer}}
  object: {f: {a: y}}
  read: {f: {a: y}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {a: y, b: 1}}}
  - given: {f: {a: z}}
    refused: ['f.a: FieldValueTypeInvalid: Invalid value: "z": f.a in body must be of type ipv4: "z"']
- rule: Another type
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after: {type: object, properties: {a: {type: integer}, b: {type: integer}}}
  object: {f: {a: y}}
  read: {f: {a: y}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {a: y, b: 1}}}
  - given: {f: {a: z}}
    refused:
    - 'f.a: FieldValueTypeInvalid: Invalid value: "string": f.a in body must be of type integer: "string"'
  - {given: {f: {a: 1}}, stored: {f: {a: 1}}}
- rule: A new required field is required at once
  before: {type: object, properties: {b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string}, b: {type: integer}}
    required: [a]
  object: {f: {b: 1}}
  read: {f: {b: 1}}
  updates:
  - {given: {f: {b: 2}}, refused: ['f.a: FieldValueRequired: Required value']}
  - {given: {f: {a: x}}, stored: {f: {a: x, b: 1}}}
  - {given: {}, stored: {f: {b: 1}}}
- rule: Fewer properties
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string}, b: {type: integer}}
    maxProperties: 1
  object: {f: {a: x, b: 1}}
  read: {f: {a: x, b: 1}}
  updates:
  - given: {f: {b: 2}}
    refused: ['f: FieldValueTooMany: Too many: 2: must have at most 1 item']
  - {given: {f: {a: null}}, stored: {f: {b: 1}}}
- rule: Fewer items
  before:
    type: object
    properties: {l: {type: array, items: {type: integer}}, b: {type: integer}}
  after:
    type: object
    properties:
      l: {type: array, items: {type: integer}, maxItems: 1}
      b: {type: integer}
  object: {f: {l: [1, 2]}}
  read: {f: {l: [1, 2]}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {b: 1, l: [1, 2]}}}
  - given: {f: {l: [1, 3]}}
    refused: ['f.l: FieldValueTooMany: Too many: 2: must have at most 1 item']
  - {given: {f: {l: [1]}}, stored: {f: {l: [1]}}}
- rule: Items of atomic lists are compared as a whole list
  before:
    type: object
    properties: {l: {type: array, items: {type: string}}, b: {type: integer}}
  after:
    type: object
    properties:
      l: {type: array, items: {type: string, maxLength: 1}}
      b: {type: integer}
  object: {f: {l: [long, a]}}
  read: {f: {l: [long, a]}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {b: 1, l: [long, a]}}}
  - given: {f: {l: [long, b]}}
    refused: ['f.l[0]: FieldValueTooLong: Too long: may not be more than 1 byte']
- rule: Items of maps are compared by their keys
  before:
    type: object
    properties:
      l:
        type: array
        items:
          type: object
          properties: {n: {type: string}, v: {type: string}}
          required: [n]
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [n]
  after:
    type: object
    properties:
      l:
        type: array
        items:
          type: object
          properties: {n: {type: string}, v: {type: string, maxLength: 1}}
          required: [n]
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [n]
  object: {f: {l: [{n: a, v: long}, {n: b}]}}
  read: {f: {l: [{n: a, v: long}, {n: b}]}}
  updates:
  - given: {f: {l: [{n: b, v: x}, {n: a, v: long}]}}
    stored: {f: {l: [{n: b, v: x}, {n: a, v: long}]}}
  - given: {f: {l: [{n: a, v: longer}]}}
    refused: ['f.l[0].v: FieldValueTooLong: Too long: may not be more than 1 byte']
  - given: {f: {l: [{n: c, v: long}]}}
    refused: ['f.l[0].v: FieldValueTooLong: Too long: may not be more than 1 byte']
- rule: Values of maps are compared by their keys
  before: {type: object, additionalProperties: {type: string}}
  after: {type: object, additionalProperties: {type: string, maxLength: 1}}
  object: {f: {a: long}}
  read: {f: {a: long}}
  updates:
  - {given: {f: {b: x}}, stored: {f: {a: long, b: x}}}
  - given: {f: {b: long}}
    refused: ['f.b: FieldValueTooLong: Too long: may not be more than 1 byte']
- rule: A list that becomes a set
  before:
    type: object
    properties: {l: {type: array, items: {type: string}}, b: {type: integer}}
  after:
    type: object
    properties:
      l: {type: array, items: {type: string}, x-kubernetes-list-type: set}
      b: {type: integer}
  object: {f: {l: [a, a]}}
  read: {f: {l: [a, a]}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {b: 1, l: [a, a]}}}
  - {given: {f: {l: [b, b]}}, stored: {f: {l: [b, b]}}}
  - {given: {f: {l: [b]}}, stored: {f: {l: [b]}}}
- rule: A new alternative
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string}, b: {type: integer}}
    oneOf: [{required: [a]}, {required: [b]}]
  object: {f: {a: x, b: 1}}
  read: {f: {a: x, b: 1}}
  updates:
  - given: {f: {b: 2}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found 2 valid alternatives'
  - {given: {f: {b: null}}, stored: {f: {a: x}}}
  - {given: {}, stored: {f: {a: x, b: 1}}}
- rule: A new alternative of a field
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after:
    type: object
    properties:
      a: {type: string, anyOf: [{pattern: ^x}, {maxLength: 1}]}
      b: {type: integer}
  object: {f: {a: long}}
  read: {f: {a: long}}
  updates:
  - {given: {f: {b: 2}}, stored: {f: {a: long, b: 2}}}
  - given: {f: {a: longer}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f.a" must validate at least one schema (anyOf)'
    - 'f.a: FieldValueInvalid: Invalid value: "longer": f.a in body should match ''^x'''
- rule: Null that may be no more
  before:
    type: object
    properties: {a: {type: string, nullable: true}, b: {type: integer}}
  after: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  object: {f: {a: null, b: 1}}
  read: {f: {b: 1}}
  updates:
  - {given: {f: {b: 2}}, stored: {f: {b: 2}}}
- rule: An object that becomes a resource
  before: {type: object, x-kubernetes-preserve-unknown-fields: true}
  after:
    type: object
    x-kubernetes-preserve-unknown-fields: true
    x-kubernetes-embedded-resource: true
  object: {f: {a: 1}}
  read: {f: {a: 1}}
  updates:
  - given: {f: {b: 2}}
    refused:
    - 'f.apiVersion: FieldValueRequired: Required value'
    - 'f.kind: FieldValueRequired: Required value'
- rule: New alternatives judge all of an object that changed, what did not change, too
  before: {type: object, properties: {a: {type: string}, b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: string}, b: {type: integer}}
    allOf: [{properties: {a: {minLength: 2}}}]
  object: {f: {a: x}}
  updates:
  - given: {f: {b: 1}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate all the schemas (allOf). None validated'
    - 'f.a: FieldValueInvalid: Invalid value: "x": f.a in body should be at least 2 chars long'
  - {given: {f: {a: x}}, stored: {f: {a: x}}}
  read: {f: {a: x}}
