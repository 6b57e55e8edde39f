# Lists as sets and as maps.
- rule: A set has each value once
  schema: {type: array, items: {type: string}, x-kubernetes-list-type: set}
  objects:
  - {given: {f: [a, b]}, stored: {f: [a, b]}}
  - given: {f: [a, b, a]}
    refused: ['f[2]: FieldValueDuplicate: Duplicate value: "a"']
  - given: {f: [a, a, a]}
    refused: ['f[1]: FieldValueDuplicate: Duplicate value: "a"']
  - given: {f: [a, a, b, b]}
    refused:
    - 'f[1]: FieldValueDuplicate: Duplicate value: "a"'
    - 'f[3]: FieldValueDuplicate: Duplicate value: "b"'
- rule: A set of numbers
  schema: {type: array, items: {type: number}, x-kubernetes-list-type: set}
  objects:
  - {given: {f: [1, 1.0]}, stored: {f: [1, 1]}}
  - given: {f: [1, 1.5, 1.5]}
    refused: ['f[2]: FieldValueDuplicate: Duplicate value: 1.5']
- rule: A set of lists
  schema:
    type: array
    items: {type: array, items: {type: integer}}
    x-kubernetes-list-type: set
  objects:
  - {given: {f: [[1], [2]]}, stored: {f: [[1], [2]]}}
  - {given: {f: [[1], [1]]}, refused: ['f[1]: FieldValueDuplicate: Duplicate value: [1]']}
- rule: A set of atomic objects
  schema:
    type: array
    items:
      type: object
      properties: {a: {type: integer}}
      x-kubernetes-map-type: atomic
    x-kubernetes-list-type: set
  objects:
  - {given: {f: [{a: 1}, {a: 2}]}, stored: {f: [{a: 1}, {a: 2}]}}
  - given: {f: [{a: 1}, {a: 1}]}
    refused: ['f[1]: FieldValueDuplicate: Duplicate value: {"a":1}']
- rule: Set members alike after pruning are the same
  schema:
    type: array
    items:
      type: object
      properties: {a: {type: integer}}
      x-kubernetes-map-type: atomic
    x-kubernetes-list-type: set
  objects:
  - given: {f: [{a: 1, b: 1}, {a: 1, b: 2}]}
    refused: ['f[1]: FieldValueDuplicate: Duplicate value: {"a":1}']
- rule: A map has each key once
  schema:
    type: array
    items:
      type: object
      properties: {name: {type: string}, v: {type: integer}}
      required: [name]
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [name]
  objects:
  - given: {f: [{name: a}, {name: b}]}
    stored: {f: [{name: a}, {name: b}]}
  - given: {f: [{name: a, v: 1}, {name: a, v: 2}]}
    refused: ['f[1]: FieldValueDuplicate: Duplicate value: {"name":"a"}']
  - {given: {f: [{v: 1}]}, refused: ['f[0].name: FieldValueRequired: Required value']}
- rule: Several keys together
  schema:
    type: array
    items:
      type: object
      properties: {port: {type: integer}, protocol: {type: string, default: TCP}}
      required: [port]
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [port, protocol]
  objects:
  - given: {f: [{port: 1}, {port: 1, protocol: UDP}]}
    stored: {f: [{port: 1, protocol: TCP}, {port: 1, protocol: UDP}]}
  - given: {f: [{port: 1}, {port: 1, protocol: TCP}]}
    refused: ['f[1]: FieldValueDuplicate: Duplicate value: {"port":1,"protocol":"TCP"}']
  - given: {f: [{port: 1}, {port: 2}]}
    stored: {f: [{port: 1, protocol: TCP}, {port: 2, protocol: TCP}]}
- rule: A key with a default may be left out once
  schema:
    type: array
    items: {type: object, properties: {name: {type: string, default: x}}}
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [name]
  objects:
  - {given: {f: [{}]}, stored: {f: [{name: x}]}}
  - given: {f: [{}, {}]}
    refused: ['f[1]: FieldValueDuplicate: Duplicate value: {"name":"x"}']
  - given: {f: [{}, {name: x}]}
    refused: ['f[1]: FieldValueDuplicate: Duplicate value: {"name":"x"}']
- rule: An atomic list may say things twice
  schema: {type: array, items: {type: string}, x-kubernetes-list-type: atomic}
  objects:
  - {given: {f: [a, a]}, stored: {f: [a, a]}}
- rule: Lists within maps and lists
  schema:
    type: object
    properties:
      m:
        type: object
        additionalProperties: {type: array, items: {type: string}, x-kubernetes-list-type: set}
      l:
        type: array
        items:
          type: object
          properties: {s: {type: array, items: {type: string}, x-kubernetes-list-type: set}}
  objects:
  - given: {f: {m: {k: [a, a]}, l: [{s: [b, b]}]}}
    refused:
    - 'f.l[0].s[1]: FieldValueDuplicate: Duplicate value: "b"'
    - 'f.m[k][1]: FieldValueDuplicate: Duplicate value: "a"'
- rule: A list's wrong items are told beside its doubles
  schema: {type: array, items: {type: string}, x-kubernetes-list-type: set}
  objects:
  - given: {f: [a, a, 1]}
    refused:
    - 'f[1]: FieldValueDuplicate: Duplicate value: "a"'
    - 'f[2]: FieldValueTypeInvalid: Invalid value: "integer": f[2] in body must be of type string: "integer"'
- rule: A map type changes no values
  schema:
    type: object
    properties: {a: {type: string}}
    x-kubernetes-map-type: granular
  objects:
  - {given: {f: {a: x}}, stored: {f: {a: x}}}
