# Structural schema rules, which reject the CRD itself.
- rule: A field has a type
  schema: {description: any}
  refused: ['type: FieldValueRequired: Required value: must not be empty for specified object fields']
- rule: A type is one of six
  schema: {type: text}
  refused:
  - 'type: FieldValueNotSupported: Unsupported value: "text": supported values: "array", "boolean", "integer", "number",
    "object", "string"'
- rule: There is no type null
  schema: {type: 'null'}
  refused:
  - 'type: FieldValueForbidden: Forbidden: type cannot be set to null, use nullable as an alternative'
  - 'type: FieldValueNotSupported: Unsupported value: "null": supported values: "array", "boolean", "integer", "number",
    "object", "string"'
- rule: There are no references
  schema: {$ref: '#/definitions/x'}
  refused: ['$ref: FieldValueForbidden: Forbidden: $ref is not supported']
- rule: A reference beside a type is refused all the same
  schema: {type: object, $ref: '#/x'}
  refused: ['$ref: FieldValueForbidden: Forbidden: $ref is not supported']
- rule: There are no ids
  schema: {type: string, id: x}
  refused: ['id: FieldValueForbidden: Forbidden: id is not supported']
- rule: There are no definitions
  schema: {type: object, definitions: {a: {type: string}}}
  refused: ['definitions: FieldValueForbidden: Forbidden: definitions is not supported']
- rule: There are no pattern properties
  schema: {type: object, patternProperties: {^a: {type: string}}}
  refused: ['patternProperties: FieldValueForbidden: Forbidden: patternProperties is not supported']
- rule: There are no dependencies
  schema:
    type: object
    properties: {a: {type: string}, b: {type: string}}
    dependencies: {a: [b]}
  refused: ['dependencies: FieldValueForbidden: Forbidden: dependencies is not supported']
- rule: There are no additional items
  schema: {type: array, items: {type: string}, additionalItems: {type: string}}
  refused: ['additionalItems: FieldValueForbidden: Forbidden: additionalItems is not supported']
- rule: Items are one schema, not several
  schema: {type: array, items: [{type: string}, {type: integer}]}
  refused: ['items: FieldValueForbidden: Forbidden: items must be a schema object and not an array']
- rule: A list has items
  schema: {type: array}
  refused: ['items: FieldValueRequired: Required value: must be specified']
- rule: Items have a type
  schema: {type: array, items: {description: x}}
  refused:
  - 'items.type: FieldValueRequired: Required value: must not be empty for specified array items'
- rule: Lists are not unique by uniqueItems
  schema: {type: array, items: {type: string}, uniqueItems: true}
  refused:
  - 'uniqueItems: FieldValueForbidden: Forbidden: uniqueItems cannot be set to true since the runtime complexity becomes
    quadratic'
- rule: Properties exclude a schema of additional ones
  schema:
    type: object
    properties: {a: {type: string}}
    additionalProperties: {type: string}
  refused:
  - 'additionalProperties: FieldValueForbidden: Forbidden: additionalProperties and properties are mutual exclusive'
- rule: Properties exclude additionalProperties false
  schema: {type: object, properties: {a: {type: string}}, additionalProperties: false}
  refused:
  - 'additionalProperties: FieldValueForbidden: Forbidden: additionalProperties and properties are mutual exclusive'
- rule: Properties and additionalProperties true go together
  schema: {type: object, properties: {a: {type: string}}, additionalProperties: true}
  objects:
  - {given: {f: {a: x, b: 1}}, stored: {f: {a: x, b: 1}}}
- rule: A pattern is of Go's syntax, without lookahead
  schema: {type: string, pattern: '^(?!x).*$'}
  refused:
  - 'pattern: FieldValueInvalid: Invalid value: "^(?!x).*$": must be a valid regular expression, but isn''t: error parsing
    regexp: invalid or unsupported Perl syntax: `(?!`'
- rule: A pattern can be broken
  schema: {type: string, pattern: '[a-'}
  refused:
  - 'pattern: FieldValueInvalid: Invalid value: "[a-": must be a valid regular expression, but isn''t: error parsing regexp:
    missing closing ]: `[a-`'
- rule: A pattern without backreferences
  schema: {type: string, pattern: (a)\1}
  refused:
  - 'pattern: FieldValueInvalid: Invalid value: "(a)\\1": must be a valid regular expression, but isn''t: error parsing
    regexp: invalid escape sequence: `\1`'
- rule: Possessive and atomic patterns are refused
  schema: {type: string, pattern: a++}
  refused:
  - 'pattern: FieldValueInvalid: Invalid value: "a++": must be a valid regular expression, but isn''t: error parsing regexp:
    invalid nested repetition operator: `++`'
- rule: Patterns may name their groups and classes
  schema: {type: string, pattern: '^(?P<a>\pL+)[[:digit:]]\z'}
  objects:
  - {given: {f: ab1}, stored: {f: ab1}}
  - given: {f: ab}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "ab": f in body should match ''^(?P<a>\pL+)[[:digit:]]\z'''
  - given: {f: 'ab1

        '}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "ab1\n": f in body should match ''^(?P<a>\pL+)[[:digit:]]\z'''
- rule: Keywords of later JSON schemas are unknown
  schema: {type: string, const: x}
- rule: exclusiveMinimum is a boolean
  schema: {type: integer, exclusiveMinimum: 3}
  refused: 'CustomResourceDefinition in version "v1" cannot be handled as a CustomResourceDefinition: json: cannot unmarshal
    number into Go struct field JSONSchemaProps.spec.versions.schema.openAPIV3Schema.properties.properties.properties.exclusiveMinimum
    of type bool'
- rule: nullable is a boolean
  schema: {type: string, nullable: 'yes'}
  refused: 'CustomResourceDefinition in version "v1" cannot be handled as a CustomResourceDefinition: json: cannot unmarshal
    string into Go struct field JSONSchemaProps.spec.versions.schema.openAPIV3Schema.properties.properties.properties.nullable
    of type bool'
- rule: required is a list
  schema: {type: object, properties: {a: {type: string}}, required: true}
  refused: 'CustomResourceDefinition in version "v1" cannot be handled as a CustomResourceDefinition: json: cannot unmarshal
    bool into Go struct field JSONSchemaProps.spec.versions.schema.openAPIV3Schema.properties.properties.properties.required
    of type []string'
- rule: Alternatives have no types of their own
  schema: {anyOf: [{type: string}, {type: integer}]}
  refused:
  - 'anyOf[0].type: FieldValueForbidden: Forbidden: must be empty to be structural'
  - 'anyOf[1].type: FieldValueForbidden: Forbidden: must be empty to be structural'
  - 'type: FieldValueRequired: Required value: must not be empty for specified object fields'
- rule: Alternatives of a typed field have no types either
  schema:
    type: string
    anyOf: [{type: string, minLength: 1}, {type: string, maxLength: 3}]
  refused:
  - 'anyOf[0].type: FieldValueForbidden: Forbidden: must be empty to be structural'
  - 'anyOf[1].type: FieldValueForbidden: Forbidden: must be empty to be structural'
- rule: Alternatives can't say defaults, titles, descriptions and nullable
  schema:
    type: string
    oneOf: [{default: a, title: t, description: d, nullable: true}]
  refused:
  - 'oneOf[0].default: FieldValueForbidden: Forbidden: must be undefined to be structural'
  - 'oneOf[0].description: FieldValueForbidden: Forbidden: must be empty to be structural'
  - 'oneOf[0].nullable: FieldValueForbidden: Forbidden: must be false to be structural'
  - 'oneOf[0].title: FieldValueForbidden: Forbidden: must be empty to be structural'
- rule: 'Alternatives can''t extend: Kubernetes'' own keywords stand outside'
  schema:
    type: object
    properties: {a: {type: string}}
    allOf:
    - x-kubernetes-preserve-unknown-fields: true
      x-kubernetes-int-or-string: true
      x-kubernetes-embedded-resource: true
      x-kubernetes-map-type: atomic
      x-kubernetes-list-type: set
      x-kubernetes-list-map-keys: [a]
  refused:
  - 'allOf[0].type: FieldValueRequired: Required value: must be array if x-kubernetes-list-type is specified'
  - 'allOf[0].type: FieldValueRequired: Required value: must be object if x-kubernetes-map-type is specified'
  - 'allOf[0].x-kubernetes-embedded-resource: FieldValueForbidden: Forbidden: must be false to be structural'
  - 'allOf[0].x-kubernetes-int-or-string: FieldValueForbidden: Forbidden: must be false to be structural'
  - 'allOf[0].x-kubernetes-list-map-keys: FieldValueForbidden: Forbidden: must be empty to be structural'
  - 'allOf[0].x-kubernetes-list-type: FieldValueForbidden: Forbidden: must be undefined to be structural'
  - 'allOf[0].x-kubernetes-list-type: FieldValueInvalid: Invalid value: "set": must be map if x-kubernetes-list-map-keys
    is non-empty'
  - 'allOf[0].x-kubernetes-map-type: FieldValueForbidden: Forbidden: must be undefined to be structural'
  - 'allOf[0].x-kubernetes-preserve-unknown-fields: FieldValueForbidden: Forbidden: must be false to be structural'
- rule: Alternatives have no rules
  schema: {type: string, allOf: [{x-kubernetes-validations: [{rule: 'true'}]}]}
  refused:
  - 'allOf[0].x-kubernetes-validations: FieldValueForbidden: Forbidden: must be empty to be structural'
- rule: Alternatives have no additional properties
  schema:
    type: object
    additionalProperties: {type: string}
    anyOf: [{additionalProperties: {minLength: 1}}]
  refused:
  - 'anyOf[0].additionalProperties: FieldValueForbidden: Forbidden: must be undefined to be structural'
- rule: Alternatives speak of fields that stand outside too
  schema:
    type: object
    properties: {a: {type: string}}
    anyOf: [{required: [a]}, {properties: {b: {minLength: 1}}}]
- rule: Alternatives speak of items that stand outside too
  schema:
    type: object
    properties: {a: {type: string}}
    anyOf: [{items: {minLength: 1}}]
- rule: Alternatives are silent about metadata
  schema:
    type: object
    properties: {metadata: {type: object}}
    anyOf: [{properties: {metadata: {required: [name]}}}]
  refused:
  - 'anyOf[0].properties[metadata]: FieldValueForbidden: Forbidden: must not be specified in a nested context'
- rule: not has no type
  schema: {type: string, not: {type: string}}
  refused: ['not.type: FieldValueForbidden: Forbidden: must be empty to be structural']
- rule: An integer or a string has no type
  schema: {x-kubernetes-int-or-string: true, type: string}
- rule: An integer or a string, said in full
  schema: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: a}, stored: {f: a}}
  - given: {f: 1.5}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate at least one schema (anyOf)'
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer (default format) in f'
    - 'f: FieldValueTypeInvalid: Invalid value: "number": f in body must be of type integer,string: "number"'
    - 'f: FieldValueTypeInvalid: Invalid value: "number": f in body must be of type integer: "number"'
  - given: {f: true}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate at least one schema (anyOf)'
    - 'f: FieldValueTypeInvalid: Invalid value: "boolean": f in body must be of type integer,string: "boolean"'
    - 'f: FieldValueTypeInvalid: Invalid value: "boolean": f in body must be of type integer: "boolean"'
  - {given: {f: null}, stored: {}}
  - given: {f: [1]}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate at least one schema (anyOf)'
    - 'f: FieldValueTypeInvalid: Invalid value: "array": f in body must be of type integer,string: "array"'
    - 'f: FieldValueTypeInvalid: Invalid value: "array": f in body must be of type integer: "array"'
- rule: An integer or a string, in the other order
  schema: {x-kubernetes-int-or-string: true, anyOf: [{type: string}, {type: integer}]}
  refused:
  - 'anyOf[0].type: FieldValueForbidden: Forbidden: must be empty to be structural'
  - 'anyOf[1].type: FieldValueForbidden: Forbidden: must be empty to be structural'
- rule: An integer or a string within allOf
  schema:
    x-kubernetes-int-or-string: true
    allOf: [{anyOf: [{type: integer}, {type: string}]}, {pattern: '^[0-9]+%?$'}]
  objects:
  - {given: {f: 5}, stored: {f: 5}}
  - {given: {f: 5%}, stored: {f: 5%}}
  - given: {f: x}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate all the schemas (allOf)'
    - 'f: FieldValueInvalid: Invalid value: "x": f in body should match ''^[0-9]+%?$'''
- rule: An integer or a string preserves nothing
  schema: {x-kubernetes-int-or-string: true, x-kubernetes-preserve-unknown-fields: true}
  refused:
  - 'x-kubernetes-preserve-unknown-fields: FieldValueInvalid: Invalid value: true: must be false if x-kubernetes-int-or-string
    is true'
- rule: An integer or a string is no resource
  schema: {x-kubernetes-int-or-string: true, x-kubernetes-embedded-resource: true}
  refused:
  - 'properties: FieldValueRequired: Required value: must not be empty if x-kubernetes-embedded-resource is true without
    x-kubernetes-preserve-unknown-fields'
  - 'type: FieldValueRequired: Required value: must be object if x-kubernetes-embedded-resource is true'
  - 'x-kubernetes-embedded-resource: FieldValueInvalid: Invalid value: true: must be false if x-kubernetes-int-or-string
    is true'
- rule: x-kubernetes-preserve-unknown-fields is true or absent
  schema: {type: object, x-kubernetes-preserve-unknown-fields: false}
  refused:
  - 'x-kubernetes-preserve-unknown-fields: FieldValueInvalid: Invalid value: false: must be true or undefined'
- rule: Unknown keywords of Kubernetes are refused or ignored
  schema: {type: string, x-kubernetes-wibble: true}
  objects:
  - {given: {f: a}, stored: {f: a}}
- rule: A map type is of an object
  schema: {type: string, x-kubernetes-map-type: atomic}
  refused:
  - 'type: FieldValueInvalid: Invalid value: "string": must be object if x-kubernetes-map-type is specified'
- rule: A map type is atomic or granular
  schema: {type: object, x-kubernetes-map-type: deep}
  refused:
  - 'x-kubernetes-map-type: FieldValueNotSupported: Unsupported value: "deep": supported values: "atomic", "granular"'
- rule: A list type is of a list
  schema: {type: object, x-kubernetes-list-type: set}
  refused:
  - 'type: FieldValueInvalid: Invalid value: "object": must be array if x-kubernetes-list-type is specified'
- rule: A list type without a type
  schema: {x-kubernetes-preserve-unknown-fields: true, x-kubernetes-list-type: set}
  refused:
  - 'type: FieldValueRequired: Required value: must be array if x-kubernetes-list-type is specified'
- rule: A list type is atomic, set or map
  schema: {type: array, items: {type: string}, x-kubernetes-list-type: bag}
  refused:
  - 'x-kubernetes-list-type: FieldValueNotSupported: Unsupported value: "bag": supported values: "atomic", "set", "map"'
- rule: Keys are of maps only
  schema:
    type: array
    items: {type: object, properties: {a: {type: string}}, required: [a]}
    x-kubernetes-list-map-keys: [a]
  refused:
  - 'x-kubernetes-list-type: FieldValueRequired: Required value: must be map if x-kubernetes-list-map-keys is non-empty'
- rule: Keys are not of sets
  schema:
    type: array
    items: {type: string}
    x-kubernetes-list-type: set
    x-kubernetes-list-map-keys: [a]
  refused:
  - 'x-kubernetes-list-type: FieldValueInvalid: Invalid value: "set": must be map if x-kubernetes-list-map-keys is non-empty'
- rule: A map has keys
  schema:
    type: array
    items: {type: object, properties: {a: {type: string}}, required: [a]}
    x-kubernetes-list-type: map
  refused:
  - 'x-kubernetes-list-map-keys: FieldValueRequired: Required value: must not be empty if x-kubernetes-list-type is map'
- rule: Keys of a map are properties
  schema:
    type: array
    items: {type: object, properties: {a: {type: string}}, required: [a]}
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [b]
  refused:
  - 'x-kubernetes-list-map-keys: FieldValueInvalid: Invalid value: ["b"]: entries must all be names of item properties'
- rule: Keys of a map are scalars
  schema:
    type: array
    items: {type: object, properties: {a: {type: object}}, required: [a]}
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [a]
  refused:
  - 'items.properties[a].type: FieldValueInvalid: Invalid value: "object": must be a scalar type if parent array''s x-kubernetes-list-type
    is map'
- rule: Keys of a map come once
  schema:
    type: array
    items: {type: object, properties: {a: {type: string}}, required: [a]}
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [a, a]
  refused:
  - 'x-kubernetes-list-map-keys: FieldValueInvalid: Invalid value: ["a","a"]: must not contain duplicate entries'
- rule: Keys of a map are required or have a default
  schema:
    type: array
    items: {type: object, properties: {a: {type: string}}}
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [a]
  refused:
  - 'items.properties[a].default: FieldValueRequired: Required value: this property is in x-kubernetes-list-map-keys, so
    it must have a default or be a required property'
- rule: Keys of a map are not nullable
  schema:
    type: array
    items:
      type: object
      properties: {a: {type: string, nullable: true}}
      required: [a]
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [a]
  refused:
  - 'items.properties[a].nullable: FieldValueForbidden: Forbidden: this property is in x-kubernetes-list-map-keys, so it
    cannot be nullable'
- rule: Items of a map are objects
  schema:
    type: array
    items: {type: string}
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [a]
  refused:
  - 'items.type: FieldValueInvalid: Invalid value: "string": must be object if parent array''s x-kubernetes-list-type is
    map'
- rule: Items of a map are not nullable
  schema:
    type: array
    items:
      type: object
      properties: {a: {type: string}}
      required: [a]
      nullable: true
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [a]
  refused:
  - 'items.nullable: FieldValueForbidden: Forbidden: cannot be nullable when x-kubernetes-list-type is map'
- rule: Objects in a set are atomic
  schema:
    type: array
    items: {type: object, properties: {a: {type: string}}}
    x-kubernetes-list-type: set
  refused:
  - 'items.x-kubernetes-map-type: FieldValueInvalid: Invalid value: null: must be atomic as item of a list with x-kubernetes-list-type=set'
- rule: Lists in a set are atomic
  schema:
    type: array
    items: {type: array, items: {type: string}, x-kubernetes-list-type: set}
    x-kubernetes-list-type: set
  refused:
  - 'items.x-kubernetes-list-type: FieldValueInvalid: Invalid value: "set": must be atomic as item of a list with x-kubernetes-list-type=set'
- rule: Items of a set are not nullable
  schema:
    type: array
    items: {type: string, nullable: true}
    x-kubernetes-list-type: set
  refused:
  - 'items.nullable: FieldValueForbidden: Forbidden: cannot be nullable when x-kubernetes-list-type is set'
- rule: An embedded resource is an object
  schema: {type: string, x-kubernetes-embedded-resource: true}
  refused:
  - 'properties: FieldValueRequired: Required value: must not be empty if x-kubernetes-embedded-resource is true without
    x-kubernetes-preserve-unknown-fields'
  - 'type: FieldValueInvalid: Invalid value: "string": must be object if x-kubernetes-embedded-resource is true'
- rule: An embedded resource has a type
  schema: {x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
  refused:
  - 'type: FieldValueRequired: Required value: must be object if x-kubernetes-embedded-resource is true'
- rule: An embedded resource has properties or preserves what it has
  schema: {type: object, x-kubernetes-embedded-resource: true}
  refused:
  - 'properties: FieldValueRequired: Required value: must not be empty if x-kubernetes-embedded-resource is true without
    x-kubernetes-preserve-unknown-fields'
- rule: An embedded resource has no additional properties
  schema:
    type: object
    additionalProperties: {type: string}
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
  refused:
  - 'additionalProperties: FieldValueForbidden: Forbidden: must not be used if x-kubernetes-embedded-resource is set'
- rule: An embedded resource's own fields have their types
  schema:
    type: object
    properties:
      apiVersion: {type: integer}
      kind: {type: integer}
      metadata: {type: string}
    x-kubernetes-embedded-resource: true
  refused:
  - 'properties[apiVersion].type: FieldValueInvalid: Invalid value: "integer": must be string'
  - 'properties[kind].type: FieldValueInvalid: Invalid value: "integer": must be string'
  - 'properties[metadata].type: FieldValueInvalid: Invalid value: "string": must be object'
- rule: An embedded resource's metadata may be described
  schema:
    type: object
    properties:
      metadata:
        type: object
        properties: {labels: {type: object, additionalProperties: {type: string, maxLength: 3}}}
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
  objects:
  - given: {f: {apiVersion: v1, kind: A, metadata: {labels: {a: long}}}}
    refused: ['f.metadata.labels.a: FieldValueTooLong: Too long: may not be more than 3 bytes']
  - given: {f: {apiVersion: v1, kind: A, metadata: {name: x, labels: {a: b}}}}
    stored: {f: {apiVersion: v1, kind: A, metadata: {labels: {a: b}, name: x}}}
- rule: An embedded resource's metadata holds no resources
  schema:
    type: object
    properties:
      metadata:
        type: object
        properties:
          a:
            type: object
            x-kubernetes-embedded-resource: true
            x-kubernetes-preserve-unknown-fields: true
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
  refused:
  - 'properties[metadata].properties[a].x-kubernetes-embedded-resource: FieldValueForbidden: Forbidden: must not be used
    inside of resource meta'
- rule: Several faults are told at once
  schema:
    type: object
    properties:
      a: {}
      b: {type: array, items: {type: string}, uniqueItems: true}
      c: {type: string, pattern: (}
  refused:
  - 'properties[a].type: FieldValueRequired: Required value: must not be empty for specified object fields'
  - 'properties[b].uniqueItems: FieldValueForbidden: Forbidden: uniqueItems cannot be set to true since the runtime complexity
    becomes quadratic'
  - 'properties[c].pattern: FieldValueInvalid: Invalid value: "(": must be a valid regular expression, but isn''t: error
    parsing regexp: missing closing ): `(`'
- rule: A fault deep inside
  schema:
    type: array
    items:
      type: object
      properties: {a: {type: object, additionalProperties: {type: array, items: {}}}}
  refused:
  - 'items.properties[a].additionalProperties.items.type: FieldValueRequired: Required value: must not be empty for specified
    array items'
