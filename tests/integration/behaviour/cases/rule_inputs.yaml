# How CEL rules see nulls and unordered lists.
- rule: A null field is absent
  schema:
    type: object
    properties: {a: {type: integer, nullable: true}}
    x-kubernetes-validations: [{rule: '!has(self.a)'}]
  objects:
  - {given: {f: {a: null}}, stored: {f: {a: null}}}
  - given: {f: {a: 1}}
    refused: ['f: FieldValueInvalid: Invalid value: failed rule: !has(self.a)']
- rule: Sets are equal in any order
  schema:
    type: object
    properties:
      a: {type: array, maxItems: 5, items: {type: integer}, x-kubernetes-list-type: set}
      b: {type: array, maxItems: 5, items: {type: integer}, x-kubernetes-list-type: set}
    x-kubernetes-validations: [{rule: self.a == self.b}]
  objects:
  - {given: {f: {a: [1, 2], b: [2, 1]}}, stored: {f: {a: [1, 2], b: [2, 1]}}}
  - given: {f: {a: [1, 2], b: [2, 3]}}
    refused: ['f: FieldValueInvalid: Invalid value: failed rule: self.a == self.b']
- rule: Other lists are equal only in the same order
  schema:
    type: object
    properties:
      a: {type: array, maxItems: 5, items: {type: integer}}
      b: {type: array, maxItems: 5, items: {type: integer}}
    x-kubernetes-validations: [{rule: self.a == self.b}]
  objects:
  - given: {f: {a: [1, 2], b: [2, 1]}}
    refused: ['f: FieldValueInvalid: Invalid value: failed rule: self.a == self.b']
