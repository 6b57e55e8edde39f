# Values that a schema accepts: types, limits and alternatives.
- rule: A string is a string
  schema: {type: string}
  objects:
  - {given: {f: a}, stored: {f: a}}
  - {given: {f: ''}, stored: {f: ''}}
  - given: {f: 1}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "integer": f in body must be of type string: "integer"'
  - given: {f: 1.5}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "number": f in body must be of type string: "number"'
  - given: {f: true}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "boolean": f in body must be of type string: "boolean"'
  - {given: {f: null}, stored: {}}
  - given: {f: []}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "array": f in body must be of type string: "array"'
  - given: {f: {}}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "object": f in body must be of type string: "object"'
- rule: An integer has no fraction
  schema: {type: integer}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: -1}, stored: {f: -1}}
  - {given: {f: 0}, stored: {f: 0}}
  - {given: {f: 1.0}, stored: {f: 1}}
  - given: {f: 1.5}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer (default format) in f'
    - 'f: FieldValueTypeInvalid: Invalid value: "number": f in body must be of type integer: "number"'
  - {given: {f: 1000.0}, stored: {f: 1000}}
  - given: {f: '1'}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "string": f in body must be of type integer: "string"'
  - given: {f: true}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "boolean": f in body must be of type integer: "boolean"'
  - {given: {f: 9007199254740993}, stored: {f: 9007199254740993}}
  - {given: {f: 9223372036854775807}, stored: {f: 9223372036854775807}}
  - given: {f: 9223372036854775808}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer (default format) in f'
    - 'f: FieldValueTypeInvalid: Invalid value: "number": f in body must be of type integer: "number"'
  - {given: {f: -9223372036854775808}, stored: {f: -9223372036854775808}}
  - given: {f: 1.0e+30}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer (default format) in f'
    - 'f: FieldValueTypeInvalid: Invalid value: "number": f in body must be of type integer: "number"'
- rule: A number has any
  schema: {type: number}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 1.5}, stored: {f: 1.5}}
  - {given: {f: -0.0}, stored: {f: 0}}
  - {given: {f: 1.0e+300}, stored: {f: 1.0e+300}}
  - given: {f: '1'}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "string": f in body must be of type number: "string"'
  - given: {f: false}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "boolean": f in body must be of type number: "boolean"'
- rule: A boolean is no number
  schema: {type: boolean}
  objects:
  - {given: {f: true}, stored: {f: true}}
  - {given: {f: false}, stored: {f: false}}
  - given: {f: 0}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "integer": f in body must be of type boolean: "integer"'
  - given: {f: 'true'}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "string": f in body must be of type boolean: "string"'
- rule: A list is a list
  schema: {type: array, items: {type: string}}
  objects:
  - {given: {f: []}, stored: {f: []}}
  - {given: {f: [a]}, stored: {f: [a]}}
  - given: {f: [a, 1, null]}
    refused:
    - 'f[1]: FieldValueTypeInvalid: Invalid value: "integer": f[1] in body must be of type string: "integer"'
    - 'f[2]: FieldValueTypeInvalid: Invalid value: "null": f[2] in body must be of type string: "null"'
  - given: {f: a}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "string": f in body must be of type array: "string"'
  - given: {f: {}}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "object": f in body must be of type array: "object"'
- rule: An object is an object
  schema: {type: object, properties: {a: {type: string}}}
  objects:
  - {given: {f: {}}, stored: {f: {}}}
  - {given: {f: {a: x}}, stored: {f: {a: x}}}
  - given: {f: []}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "array": f in body must be of type object: "array"'
  - given: {f: a}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "string": f in body must be of type object: "string"'
  - given: {f: 1}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "integer": f in body must be of type object: "integer"'
- rule: A nullable field keeps null
  schema: {type: string, nullable: true}
  objects:
  - {given: {f: null}, stored: {f: null}}
  - {given: {f: a}, stored: {f: a}}
  - given: {f: 1}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "integer": f in body must be of type string: "integer"'
- rule: Items may be nullable
  schema: {type: array, items: {type: string, nullable: true}}
  objects:
  - {given: {f: [a, null]}, stored: {f: [a, null]}}
- rule: Values may be nullable
  schema: {type: object, additionalProperties: {type: string, nullable: true}}
  objects:
  - {given: {f: {a: null}}, stored: {f: {a: null}}}
- rule: Null is dropped where it means nothing
  schema:
    type: object
    properties: {a: {type: string}, b: {type: object, properties: {c: {type: integer}}}}
  objects:
  - {given: {f: {a: null, b: {c: null}}}, stored: {f: {b: {}}}}
  - {given: {f: {b: null}}, stored: {f: {}}}
- rule: Null is no value of a map
  schema: {type: object, additionalProperties: {type: string}}
  objects:
  - {given: {f: {a: null, b: x}}, stored: {f: {b: x}}}
- rule: A required field can't be null
  schema: {type: object, properties: {a: {type: string}}, required: [a]}
  objects:
  - {given: {f: {a: null}}, refused: ['f.a: FieldValueRequired: Required value']}
  - {given: {f: {}}, refused: ['f.a: FieldValueRequired: Required value']}
  - {given: {f: {a: ''}}, stored: {f: {a: ''}}}
- rule: A required field may be null if it is nullable
  schema:
    type: object
    properties: {a: {type: string, nullable: true}}
    required: [a]
  objects:
  - {given: {f: {a: null}}, stored: {f: {a: null}}}
  - {given: {f: {}}, refused: ['f.a: FieldValueRequired: Required value']}
- rule: What is required need not be described
  schema: {type: object, properties: {a: {type: string}}, required: [b]}
  objects:
  - {given: {f: {a: x}}, refused: ['f.b: FieldValueRequired: Required value']}
  - {given: {f: {b: x}}, refused: ['f.b: FieldValueRequired: Required value']}
- rule: An enum
  schema: {type: string, enum: [a, b]}
  objects:
  - {given: {f: a}, stored: {f: a}}
  - given: {f: c}
    refused: ['f: FieldValueNotSupported: Unsupported value: "c": supported values: "a", "b"']
  - given: {f: ''}
    refused: ['f: FieldValueNotSupported: Unsupported value: "": supported values: "a", "b"']
- rule: An enum of numbers, floats among them
  schema: {type: number, enum: [1, 2.5]}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 1.0}, stored: {f: 1}}
  - {given: {f: 2.5}, stored: {f: 2.5}}
  - given: {f: 3}
    refused: ['f: FieldValueNotSupported: Unsupported value: 3: supported values: "1", "2.5"']
- rule: An enum of integers
  schema: {type: integer, enum: [1, 2]}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 1.0}, stored: {f: 1}}
  - given: {f: 3}
    refused: ['f: FieldValueNotSupported: Unsupported value: 3: supported values: "1", "2"']
- rule: An enum refuses null, even with null in it
  schema: {type: string, enum: [a, null], nullable: true}
  objects:
  - given: {f: null}
    refused: ['f: FieldValueNotSupported: Unsupported value: null: supported values: "a", "null"']
  - {given: {f: a}, stored: {f: a}}
  - given: {f: b}
    refused: ['f: FieldValueNotSupported: Unsupported value: "b": supported values: "a", "null"']
- rule: An enum of objects
  schema: {type: object, properties: {a: {type: integer}}, enum: [{a: 1}]}
  objects:
  - {given: {f: {a: 1}}, stored: {f: {a: 1}}}
  - given: {f: {a: 2}}
    refused: ['f: FieldValueNotSupported: Unsupported value: {"a":2}: supported values: "{\"a\":1}"']
- rule: Characters are counted, not bytes
  schema: {type: string, minLength: 2, maxLength: 3}
  objects:
  - given: {f: a}
    refused: ['f: FieldValueInvalid: Invalid value: "a": f in body should be at least 2 chars long']
  - {given: {f: ab}, stored: {f: ab}}
  - {given: {f: äöü}, stored: {f: äöü}}
  - given: {f: äöüß}
    refused: ['f: FieldValueTooLong: Too long: may not be more than 3 bytes']
  - {given: {f: 日本語}, stored: {f: 日本語}}
  - given: {f: 👍}
    refused: ['f: FieldValueInvalid: Invalid value: "👍": f in body should be at least 2 chars long']
- rule: Only the first of a string's faults is told
  schema: {type: string, minLength: 3, pattern: ^x, enum: [xyz]}
  objects:
  - given: {f: a}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "a": f in body should be at least 3 chars long'
    - 'f: FieldValueNotSupported: Unsupported value: "a": supported values: "xyz"'
  - given: {f: abc}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "abc": f in body should match ''^x'''
    - 'f: FieldValueNotSupported: Unsupported value: "abc": supported values: "xyz"'
  - given: {f: xab}
    refused: ['f: FieldValueNotSupported: Unsupported value: "xab": supported values: "xyz"']
- rule: A pattern is searched for, not matched
  schema: {type: string, pattern: b}
  objects:
  - {given: {f: abc}, stored: {f: abc}}
  - given: {f: a}
    refused: ['f: FieldValueInvalid: Invalid value: "a": f in body should match ''b''']
- rule: A pattern with anchors
  schema: {type: string, pattern: '^[a-z]+$'}
  objects:
  - {given: {f: abc}, stored: {f: abc}}
  - given: {f: 'abc

        '}
    refused: ['f: FieldValueInvalid: Invalid value: "abc\n": f in body should match ''^[a-z]+$''']
  - given: {f: ABC}
    refused: ['f: FieldValueInvalid: Invalid value: "ABC": f in body should match ''^[a-z]+$''']
  - given: {f: ''}
    refused: ['f: FieldValueInvalid: Invalid value: "": f in body should match ''^[a-z]+$''']
- rule: A minimum and a maximum
  schema: {type: integer, minimum: 1, maximum: 3}
  objects:
  - given: {f: 0}
    refused: ['f: FieldValueInvalid: Invalid value: 0: f in body should be greater than or equal to 1']
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 3}, stored: {f: 3}}
  - given: {f: 4}
    refused: ['f: FieldValueInvalid: Invalid value: 4: f in body should be less than or equal to 3']
  - {given: {f: 2.0}, stored: {f: 2}}
- rule: Exclusive limits
  schema:
    type: integer
    minimum: 1
    maximum: 3
    exclusiveMinimum: true
    exclusiveMaximum: true
  objects:
  - given: {f: 1}
    refused: ['f: FieldValueInvalid: Invalid value: 1: f in body should be greater than 1']
  - {given: {f: 2}, stored: {f: 2}}
  - given: {f: 3}
    refused: ['f: FieldValueInvalid: Invalid value: 3: f in body should be less than 3']
- rule: Limits with a fraction
  schema: {type: number, minimum: 0.5, maximum: 1.5}
  objects:
  - given: {f: 0.4}
    refused:
    - 'f: FieldValueInvalid: Invalid value: 0.4: f in body should be greater than or equal to 0.5'
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 0.5}, stored: {f: 0.5}}
  - given: {f: 2}
    refused: ['f: FieldValueInvalid: Invalid value: 2: f in body should be less than or equal to 1']
- rule: An integer's limit with a fraction
  schema: {type: integer, minimum: 0.5}
  objects:
  - given: {f: 0}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Minimum boundary value must be of type integer (default format) in f'
    - 'f: FieldValueInvalid: Invalid value: 0: f in body should be greater than or equal to 0.5'
  - given: {f: 1}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Minimum boundary value must be of type integer (default format) in f'
- rule: multipleOf
  schema: {type: integer, multipleOf: 3}
  objects:
  - {given: {f: 6}, stored: {f: 6}}
  - given: {f: 7}
    refused: ['f: FieldValueInvalid: Invalid value: 7: f in body should be a multiple of 3']
  - {given: {f: 0}, stored: {f: 0}}
  - {given: {f: -3}, stored: {f: -3}}
- rule: multipleOf of a fraction
  schema: {type: number, multipleOf: 0.1}
  objects:
  - {given: {f: 0.3}, stored: {f: 0.3}}
  - given: {f: 1}
    refused:
    - 'f: FieldValueInvalid: Invalid value: 0: factor MultipleOf declared for f must be positive: 0'
  - given: {f: 0.25}
    refused: ['f: FieldValueInvalid: Invalid value: 0.25: f in body should be a multiple of 0.1']
- rule: multipleOf has to be positive
  schema: {type: integer, multipleOf: 0}
  objects:
  - given: {f: 1}
    refused:
    - 'f: FieldValueInvalid: Invalid value: 0: factor MultipleOf declared for f must be positive: 0'
- rule: Numbers of items
  schema: {type: array, items: {type: integer}, minItems: 1, maxItems: 2}
  objects:
  - given: {f: []}
    refused: ['f: FieldValueInvalid: Invalid value: 0: f in body should have at least 1 items']
  - {given: {f: [1]}, stored: {f: [1]}}
  - given: {f: [1, 2, 3]}
    refused: ['f: FieldValueTooMany: Too many: 3: must have at most 2 items']
- rule: Numbers of properties
  schema:
    type: object
    additionalProperties: {type: integer}
    minProperties: 1
    maxProperties: 2
  objects:
  - given: {f: {}}
    refused: ['f: FieldValueInvalid: Invalid value: 0: f in body should have at least 1 properties']
  - {given: {f: {a: 1}}, stored: {f: {a: 1}}}
  - given: {f: {a: 1, b: 2, c: 3}}
    refused: ['f: FieldValueTooMany: Too many: 3: must have at most 2 items']
- rule: Pruned fields don't count
  schema:
    type: object
    properties: {a: {type: integer}, b: {type: integer}}
    maxProperties: 1
  objects:
  - {given: {f: {a: 1, x: 2}}, stored: {f: {a: 1}}}
  - given: {f: {a: 1, b: 2}}
    refused: ['f: FieldValueTooMany: Too many: 2: must have at most 1 item']
- rule: Limits of other types mean nothing
  schema: {type: string, minimum: 5, maxItems: 0, maxProperties: 0}
  objects:
  - {given: {f: a}, stored: {f: a}}
- rule: An integer or a string
  schema: {x-kubernetes-int-or-string: true}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: a}, stored: {f: a}}
  - given: {f: 1.5}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "number": f in body must be of type integer,string: "number"'
  - {given: {f: -1}, stored: {f: -1}}
  - {given: {f: 1099511627776}, stored: {f: 1099511627776}}
  - given: {f: true}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "boolean": f in body must be of type integer,string: "boolean"'
  - {given: {f: null}, stored: {}}
  - given: {f: [1]}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "array": f in body must be of type integer,string: "array"'
  - given: {f: {}}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "object": f in body must be of type integer,string: "object"'
- rule: An integer or a string with limits of both
  schema: {x-kubernetes-int-or-string: true, minimum: 1, maxLength: 3, pattern: '%$'}
  objects:
  - given: {f: 0}
    refused: ['f: FieldValueInvalid: Invalid value: 0: f in body should be greater than or equal to 1']
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 5%}, stored: {f: 5%}}
  - given: {f: abcd}
    refused: ['f: FieldValueTooLong: Too long: may not be more than 3 bytes']
  - given: {f: abc}
    refused: ['f: FieldValueInvalid: Invalid value: "abc": f in body should match ''%$''']
- rule: An integer or a string with an enum
  schema: {x-kubernetes-int-or-string: true, enum: [1, '1']}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: '1'}, stored: {f: '1'}}
  - given: {f: 2}
    refused: ['f: FieldValueNotSupported: Unsupported value: 2: supported values: "1", "1"']
- rule: Several faults of one object, each told
  schema:
    type: object
    properties:
      a: {type: integer, minimum: 1}
      b: {type: string}
      c: {type: array, items: {type: integer}}
    required: [d]
  objects:
  - given: {f: {a: 0, b: 1, c: [x, 1, y]}}
    refused:
    - 'f.a: FieldValueInvalid: Invalid value: 0: f.a in body should be greater than or equal to 1'
    - 'f.b: FieldValueTypeInvalid: Invalid value: "integer": f.b in body must be of type string: "integer"'
    - 'f.c[0]: FieldValueTypeInvalid: Invalid value: "string": f.c[0] in body must be of type integer: "string"'
    - 'f.c[2]: FieldValueTypeInvalid: Invalid value: "string": f.c[2] in body must be of type integer: "string"'
    - 'f.d: FieldValueRequired: Required value'
- rule: Faults in lists and maps are told by place
  schema:
    type: object
    properties:
      m:
        type: object
        additionalProperties: {type: object, properties: {n: {type: integer}}}
      l: {type: array, items: {type: object, properties: {n: {type: integer}}}}
  objects:
  - given: {f: {m: {x.y: {n: a}}, l: [{n: 1}, {n: a}]}}
    refused:
    - 'f.l[1].n: FieldValueTypeInvalid: Invalid value: "string": f.l[1].n in body must be of type integer: "string"'
    - 'f.m.x.y.n: FieldValueTypeInvalid: Invalid value: "string": f.m.x.y.n in body must be of type integer: "string"'
- rule: A field whose name has dots and slashes
  schema: {type: object, properties: {a.b/c: {type: integer}}}
  objects:
  - given: {f: {a.b/c: x}}
    refused:
    - 'f.a.b/c: FieldValueTypeInvalid: Invalid value: "string": f.a.b/c in body must be of type integer: "string"'
