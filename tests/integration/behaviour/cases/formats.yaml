# Number formats, and formats with surprising meanings. test_formats.py covers string formats.
- rule: int32 of type integer
  schema: {type: integer, format: int32}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: -2147483648}, stored: {f: -2147483648}}
  - {given: {f: 2147483647}, stored: {f: 2147483647}}
  - given: {f: 2147483648}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer with format int32 in f'
  - given: {f: 1.5}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer with format int32 in f'
    - 'f: FieldValueTypeInvalid: Invalid value: "float64": f in body must be of type int32: "float64"'
  - given: {f: '1'}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "string": f in body must be of type integer: "string"'
- rule: int64 of type integer
  schema: {type: integer, format: int64}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 9223372036854775807}, stored: {f: 9223372036854775807}}
  - given: {f: 9223372036854775808}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer with format int64 in f'
    - 'f: FieldValueTypeInvalid: Invalid value: "float64": f in body must be of type int64: "float64"'
  - given: {f: 1.5}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer with format int64 in f'
    - 'f: FieldValueTypeInvalid: Invalid value: "float64": f in body must be of type int64: "float64"'
- rule: uint32 of type integer
  schema: {type: integer, format: uint32}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: -1}, stored: {f: -1}}
  - {given: {f: 1099511627776}, stored: {f: 1099511627776}}
- rule: float of type number
  schema: {type: number, format: float}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 1.5}, stored: {f: 1.5}}
  - {given: {f: 3.0e+38}, stored: {f: 3.0e+38}}
  - given: {f: 1.0e+39}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type number with format float in f'
  - given: {f: '1'}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "string": f in body must be of type number: "string"'
- rule: double of type number
  schema: {type: number, format: double}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 1.0e+300}, stored: {f: 1.0e+300}}
  - given: {f: '1'}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "string": f in body must be of type number: "string"'
- rule: int32 of type number
  schema: {type: number, format: int32}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - {given: {f: 1099511627776}, stored: {f: 1099511627776}}
  - {given: {f: 1.5}, stored: {f: 1.5}}
- rule: wibble of type string
  schema: {type: string, format: wibble}
  objects:
  - {given: {f: anything}, stored: {f: anything}}
  - {given: {f: ''}, stored: {f: ''}}
  - given: {f: 1}
    refused:
    - 'f: FieldValueTypeInvalid: Invalid value: "integer": f in body must be of type string: "integer"'
- rule: ipv4 of type object
  schema: {type: object, format: ipv4}
  objects:
  - {given: {f: {}}, stored: {f: {}}}
- rule: A list passes for a string with a format
  schema: {type: string, format: date}
  objects:
  - {given: {f: [x]}, stored: {f: [x]}}
  - given: {f: {a: 1}}
    refused: ['f: FieldValueTypeInvalid: Invalid value: "": f in body must be of type date: ""']
  - given: {f: 1}
    refused: ['f: FieldValueTypeInvalid: Invalid value: "int64": f in body must be of type date: "int64"']
- rule: A format beside other limits
  schema: {type: string, format: ipv4, maxLength: 8}
  objects:
  - {given: {f: 1.1.1.1}, stored: {f: 1.1.1.1}}
  - given: {f: 11.11.11.11}
    refused: ['f: FieldValueTooLong: Too long: may not be more than 8 bytes']
  - given: {f: x}
    refused: ['f: FieldValueTypeInvalid: Invalid value: "x": f in body must be of type ipv4: "x"']
- rule: A format of an integer or a string
  schema: {x-kubernetes-int-or-string: true, format: ipv4}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - given: {f: x}
    refused: ['f: FieldValueTypeInvalid: Invalid value: "x": f in body must be of type ipv4: "x"']
  - {given: {f: 1.1.1.1}, stored: {f: 1.1.1.1}}
- rule: A format of what may be null
  schema: {type: string, format: ipv4, nullable: true}
  objects:
  - {given: {f: null}, stored: {f: null}}
  - given: {f: x}
    refused: ['f: FieldValueTypeInvalid: Invalid value: "x": f in body must be of type ipv4: "x"']
