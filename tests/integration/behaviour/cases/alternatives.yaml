# Alternatives: allOf, anyOf, oneOf and not.
- rule: 'anyOf: one is enough'
  schema:
    type: object
    properties: {a: {type: string}, b: {type: string}}
    anyOf: [{required: [a]}, {required: [b]}]
  objects:
  - {given: {f: {a: x}}, stored: {f: {a: x}}}
  - {given: {f: {a: x, b: x}}, stored: {f: {a: x, b: x}}}
  - given: {f: {}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate at least one schema (anyOf)'
    - 'f.a: FieldValueRequired: Required value'
- rule: 'oneOf: exactly one'
  schema:
    type: object
    properties: {a: {type: string}, b: {type: string}}
    oneOf: [{required: [a]}, {required: [b]}]
  objects:
  - {given: {f: {a: x}}, stored: {f: {a: x}}}
  - given: {f: {a: x, b: x}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found 2 valid alternatives'
  - given: {f: {}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found none valid'
    - 'f.a: FieldValueRequired: Required value'
- rule: oneOf of values
  schema: {type: string, oneOf: [{pattern: ^a}, {maxLength: 2}]}
  objects:
  - given: {f: ab}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found 2 valid alternatives'
  - {given: {f: abc}, stored: {f: abc}}
  - {given: {f: b}, stored: {f: b}}
  - given: {f: bcd}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found none valid'
    - 'f: FieldValueInvalid: Invalid value: "bcd": f in body should match ''^a'''
- rule: 'allOf: each'
  schema: {type: string, allOf: [{minLength: 2}, {pattern: ^a}]}
  objects:
  - {given: {f: ab}, stored: {f: ab}}
  - given: {f: a}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate all the schemas (allOf)'
    - 'f: FieldValueInvalid: Invalid value: "a": f in body should be at least 2 chars long'
  - given: {f: bc}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate all the schemas (allOf)'
    - 'f: FieldValueInvalid: Invalid value: "bc": f in body should match ''^a'''
  - given: {f: b}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate all the schemas (allOf). None validated'
    - 'f: FieldValueInvalid: Invalid value: "b": f in body should be at least 2 chars long'
    - 'f: FieldValueInvalid: Invalid value: "b": f in body should match ''^a'''
- rule: not
  schema:
    type: object
    properties: {a: {type: string}, b: {type: string}}
    not: {required: [a, b]}
  objects:
  - {given: {f: {a: '1'}}, stored: {f: {a: '1'}}}
  - given: {f: {a: '1', b: '2'}}
    refused: ['<nil>: FieldValueInvalid: Invalid value: "": "f" must not validate the schema (not)']
- rule: not of a value
  schema: {type: string, not: {enum: [a]}}
  objects:
  - given: {f: a}
    refused: ['<nil>: FieldValueInvalid: Invalid value: "": "f" must not validate the schema (not)']
  - {given: {f: b}, stored: {f: b}}
- rule: Alternatives of fields below
  schema:
    type: object
    properties: {a: {type: string}, b: {type: integer}}
    anyOf: [{properties: {a: {enum: [x]}}}, {properties: {b: {minimum: 5}}}]
  objects:
  - {given: {f: {a: x, b: 1}}, stored: {f: {a: x, b: 1}}}
  - given: {f: {a: y, b: 1}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate at least one schema (anyOf)'
    - 'f.b: FieldValueInvalid: Invalid value: 1: f.b in body should be greater than or equal to 5'
  - {given: {f: {a: y}}, stored: {f: {a: y}}}
- rule: Alternatives that hold alternatives
  schema:
    type: object
    properties: {a: {type: string}, b: {type: string}, c: {type: string}}
    oneOf: [{required: [a]}, {allOf: [{required: [b]}, {not: {required: [c]}}]}]
  objects:
  - {given: {f: {b: '1'}}, stored: {f: {b: '1'}}}
  - given: {f: {b: '1', c: '2'}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must not validate the schema (not)'
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate all the schemas (allOf)'
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found none valid'
  - given: {f: {a: '1', b: '2'}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found 2 valid alternatives'
- rule: Of alternatives that fail, the nearest tells why
  schema:
    type: object
    properties: {type: {type: string}, size: {type: integer}}
    required: [type]
    oneOf:
    - {properties: {type: {enum: [big]}, size: {minimum: 10}}, required: [size]}
    - {properties: {type: {enum: [small]}}}
  objects:
  - given: {f: {type: big, size: 5}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found none valid'
    - 'f.size: FieldValueInvalid: Invalid value: 5: f.size in body should be greater than or equal to 10'
  - {given: {f: {type: small}}, stored: {f: {type: small}}}
  - given: {f: {type: other}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found none valid'
    - 'f.size: FieldValueRequired: Required value'
    - 'f.type: FieldValueNotSupported: Unsupported value: "other": supported values: "big"'
  - given: {f: {type: big}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": "f" must validate one and only one schema (oneOf). Found none valid'
    - 'f.size: FieldValueRequired: Required value'
- rule: Not nothing is never true
  schema: {type: object, not: {}}
  objects:
  - given: {f: {}}
    refused: ['<nil>: FieldValueInvalid: Invalid value: "": "f" must not validate the schema (not)']
