# Objects that were stored before a CEL rule changed.
- rule: A new rule
  before:
    type: object
    properties: {a: {type: string, maxLength: 9}, b: {type: integer}}
  after:
    type: object
    properties:
      a: {type: string, maxLength: 9, x-kubernetes-validations: [{rule: self == 'x'}]}
      b: {type: integer}
  object: {f: {a: y}}
  read: {f: {a: y}}
  updates:
  - {given: {f: {b: 1}}, stored: {f: {a: y, b: 1}}}
  - given: {f: {a: z}}
    refused: ['f.a: FieldValueInvalid: Invalid value: "z": failed rule: self == ''x''']
- rule: A new rule about several fields
  before: {type: object, properties: {a: {type: integer}, b: {type: integer}}}
  after:
    type: object
    properties: {a: {type: integer}, b: {type: integer}}
    x-kubernetes-validations: [{rule: '!has(self.a) || !has(self.b) || self.a < self.b'}]
  object: {f: {a: 2, b: 1}}
  read: {f: {a: 2, b: 1}}
  updates:
  - given: {f: {b: 0}}
    refused:
    - 'f: FieldValueInvalid: Invalid value: failed rule: !has(self.a) || !has(self.b) || self.a < self.b'
  - {given: {f: {b: 3}}, stored: {f: {a: 2, b: 3}}}
  - {given: {}, stored: {f: {a: 2, b: 1}}}
- rule: A rule about the past
  before: {type: object, properties: {a: {type: integer}, b: {type: integer}}}
  after:
    type: object
    properties:
      a: {type: integer, x-kubernetes-validations: [{rule: self >= oldSelf}]}
      b: {type: integer}
  object: {f: {a: 2}}
  read: {f: {a: 2}}
  updates:
  - given: {f: {a: 1}}
    refused: ['f.a: FieldValueInvalid: Invalid value: 1: failed rule: self >= oldSelf']
  - {given: {f: {a: 3}}, stored: {f: {a: 3}}}
  - {given: {f: {a: null}}, stored: {f: {}}}
