# Which defaults a CRD may declare, and where they are applied.
- rule: A default is filled in where the field is absent
  schema: {type: string, default: x}
  objects:
  - {given: {}, stored: {f: x}}
  - {given: {f: a}, stored: {f: a}}
  - {given: {f: ''}, stored: {f: ''}}
  - {given: {f: null}, stored: {f: x}}
- rule: Null becomes the default, unless the field is nullable
  schema: {type: string, default: x, nullable: true}
  objects:
  - {given: {f: null}, stored: {f: null}}
  - {given: {}, stored: {f: x}}
- rule: A default of null means nothing
  schema: {type: string, default: null}
  objects:
  - {given: {}, stored: {}}
  - {given: {f: null}, stored: {}}
- rule: A default of null of a nullable field means nothing either
  schema: {type: string, default: null, nullable: true}
  objects:
  - {given: {}, stored: {}}
  - {given: {f: null}, stored: {f: null}}
- rule: A default has the field's type
  schema: {type: integer, default: x}
  refused:
  - 'default: FieldValueTypeInvalid: Invalid value: "string":  in body must be of type integer: "string"'
- rule: A default has no fraction where there is none
  schema: {type: integer, default: 1.5}
  refused:
  - 'default: FieldValueInvalid: Invalid value: "": Checked value must be of type integer (default format) in '
  - 'default: FieldValueTypeInvalid: Invalid value: "number":  in body must be of type integer: "number"'
- rule: A default keeps the field's limits
  schema: {type: string, default: abc, maxLength: 2}
  refused: ['default: FieldValueTooLong: Too long: may not be more than 2 bytes']
- rule: A default is in the enum
  schema: {type: string, default: c, enum: [a, b]}
  refused: ['default: FieldValueNotSupported: Unsupported value: "c": supported values: "a", "b"']
- rule: A default has its format
  schema: {type: string, default: x, format: ipv4}
  refused: ['default: FieldValueTypeInvalid: Invalid value: "x":  in body must be of type ipv4: "x"']
- rule: A default has no unknown fields
  schema: {type: object, properties: {a: {type: integer}}, default: {a: 1, b: 2}}
  refused: ['default: FieldValueInvalid: Invalid value: …: must not have unknown fields']
- rule: A default has what is required
  schema:
    type: object
    properties: {a: {type: integer}}
    default: {}
    required: [a]
  refused: ['default.a: FieldValueRequired: Required value']
- rule: What is required may come by a default below
  schema:
    type: object
    properties: {a: {type: integer, default: 1}}
    default: {}
    required: [a]
  refused: ['default.a: FieldValueRequired: Required value']
- rule: A default below an absent object is not filled in
  schema:
    type: object
    properties: {a: {type: object, properties: {b: {type: integer, default: 3}}}}
  objects:
  - {given: {f: {}}, stored: {f: {}}}
  - {given: {f: {a: {}}}, stored: {f: {a: {b: 3}}}}
  - {given: {}, stored: {}}
- rule: Defaults fill a default
  schema:
    type: object
    properties:
      a: {type: integer, default: 1}
      b: {type: object, properties: {c: {type: integer, default: 2}}, default: {}}
    default: {}
  objects:
  - {given: {}, stored: {f: {a: 1, b: {c: 2}}}}
  - {given: {f: {a: 5}}, stored: {f: {a: 5, b: {c: 2}}}}
  - {given: {f: {b: {c: null}}}, stored: {f: {a: 1, b: {c: 2}}}}
- rule: Defaults in items
  schema:
    type: array
    items: {type: object, properties: {a: {type: integer, default: 1}}}
  objects:
  - {given: {f: [{}, {a: 2}]}, stored: {f: [{a: 1}, {a: 2}]}}
  - {given: {f: []}, stored: {f: []}}
- rule: Defaults of values of a map
  schema:
    type: object
    additionalProperties: {type: object, properties: {a: {type: integer, default: 1}}}
  objects:
  - {given: {f: {x: {}}}, stored: {f: {x: {a: 1}}}}
  - {given: {f: {x: null}}, stored: {f: {}}}
- rule: A map's values have no default of their own, or lists' items
  schema: {type: object, additionalProperties: {type: string, default: x}}
  objects:
  - {given: {f: {a: null}}, stored: {f: {a: x}}}
  - {given: {f: {a: b}}, stored: {f: {a: b}}}
- rule: Items with a default take it for null
  schema: {type: array, items: {type: string, default: x}}
  objects:
  - {given: {f: [a, null]}, stored: {f: [a, x]}}
- rule: Alternatives have no defaults
  schema: {type: string, anyOf: [{default: x}]}
  refused: ['anyOf[0].default: FieldValueForbidden: Forbidden: must be undefined to be structural']
- rule: A default of an integer or a string
  schema: {x-kubernetes-int-or-string: true, default: 25%}
  objects:
  - {given: {}, stored: {f: 25%}}
  - {given: {f: 5}, stored: {f: 5}}
- rule: A default of an integer or a string is one of both
  schema: {x-kubernetes-int-or-string: true, default: 1.5}
- rule: A default where all is preserved
  schema: {x-kubernetes-preserve-unknown-fields: true, default: {a: [1]}}
  objects:
  - {given: {}, stored: {f: {a: [1]}}}
  - {given: {f: null}, stored: {f: {a: [1]}}}
- rule: A default of a list, a set
  schema:
    type: array
    items: {type: string}
    default: [a, a]
    x-kubernetes-list-type: set
- rule: A default of an embedded resource
  schema:
    type: object
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
    default: {apiVersion: v1, kind: A}
  objects:
  - {given: {}, stored: {f: {apiVersion: v1, kind: A}}}
- rule: A default of an embedded resource is a resource
  schema:
    type: object
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
    default: {kind: A}
  refused: ['default.apiVersion: FieldValueRequired: Required value']
- rule: A default of metadata is metadata
  differs: {schemas: defaults below the metadata of embedded objects are not judged}
  schema:
    type: object
    properties:
      metadata: {type: object, properties: {name: {type: string, default: A_B/}}}
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
  refused:
  - 'properties[metadata].properties[name].default: FieldValueInvalid: Invalid value: "A_B/": must result in valid metadata:
    metadata.name: Invalid value: "A_B/": may not contain ''/'''
- rule: An integer's default that is a whole float
  schema: {type: integer, default: 1.0}
  objects:
  - {given: {}, stored: {f: 1}}
- rule: Defaults come before limits
  schema:
    type: object
    properties: {a: {type: integer, default: 1}, b: {type: integer}}
    minProperties: 2
  objects:
  - {given: {f: {b: 1}}, stored: {f: {a: 1, b: 1}}}
  - given: {f: {}}
    refused: ['f: FieldValueInvalid: Invalid value: 1: f in body should have at least 2 properties']
- rule: A default of a map has good values
  schema:
    type: object
    additionalProperties: {type: integer, minimum: 1}
    default: {a: 0}
  refused:
  - 'default.a: FieldValueInvalid: Invalid value: 0: .a in body should be greater than or equal to 1'
- rule: A default of a list has good items
  schema: {type: array, items: {type: integer, minimum: 1}, default: [0]}
  refused:
  - 'default.[0]: FieldValueInvalid: Invalid value: 0: [0] in body should be greater than or equal to 1'
