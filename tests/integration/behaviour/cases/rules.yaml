# CEL validation rules.
- rule: A rule with a message
  schema:
    type: string
    maxLength: 10
    x-kubernetes-validations: [{rule: self.startsWith('a'), message: must start with a}]
  objects:
  - {given: {f: a}, stored: {f: a}}
  - given: {f: b}
    refused: ['f: FieldValueInvalid: Invalid value: "b": must start with a']
- rule: A rule without a message is told itself
  schema: {type: integer, x-kubernetes-validations: [{rule: self > 3}]}
  objects:
  - {given: {f: 4}, stored: {f: 4}}
  - given: {f: 3}
    refused: ['f: FieldValueInvalid: Invalid value: 3: failed rule: self > 3']
- rule: A message may be computed
  differs: {schemas: the cost of rules is not estimated}
  schema:
    type: integer
    x-kubernetes-validations: [{rule: self > 3, messageExpression: '''not '' + string(self)'}]
  refused:
  - 'spec.validation.openAPIV3Schema: FieldValueForbidden: Forbidden: x-kubernetes-validations estimated rule cost total
    for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems,
    maxProperties, and maxLength where arrays, maps, and strings are declared)'
  - 'x-kubernetes-validations[0].messageExpression: FieldValueForbidden: Forbidden: contributed to estimated rule cost total
    exceeding cost limit for entire OpenAPIv3 schema'
  - 'x-kubernetes-validations[0].messageExpression: FieldValueForbidden: Forbidden: estimated messageExpression cost exceeds
    budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where
    arrays, maps, and strings are declared)'
- rule: A rule may name its reason
  schema:
    type: integer
    x-kubernetes-validations: [{rule: self > 3, reason: FieldValueForbidden}]
  objects:
  - {given: {f: 3}, refused: ['f: FieldValueForbidden: Forbidden: failed rule: self > 3']}
- rule: A rule may name the field
  schema:
    type: object
    properties: {a: {type: integer}, b: {type: integer}}
    x-kubernetes-validations: [{rule: self.a < self.b, fieldPath: .b, message: b is more}]
  objects:
  - given: {f: {a: 1, b: 1}}
    refused: ['f.b: FieldValueInvalid: Invalid value: b is more']
  - {given: {f: {a: 1, b: 2}}, stored: {f: {a: 1, b: 2}}}
- rule: A rule about a field that is absent is an error
  schema:
    type: object
    properties: {a: {type: integer}, b: {type: integer}}
    x-kubernetes-validations: [{rule: self.a < self.b}]
  objects:
  - given: {f: {a: 1}}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "object": no such key: b evaluating rule: self.a < self.b'
- rule: A rule may ask whether there is a field
  schema:
    type: object
    properties: {a: {type: integer}, b: {type: integer}}
    x-kubernetes-validations: [{rule: '!has(self.a) || has(self.b)'}]
  objects:
  - given: {f: {a: 1}}
    refused: ['f: FieldValueInvalid: Invalid value: failed rule: !has(self.a) || has(self.b)']
  - {given: {f: {}}, stored: {f: {}}}
  - {given: {f: {b: 1}}, stored: {f: {b: 1}}}
- rule: Rules of items
  schema:
    type: array
    items: {type: integer, x-kubernetes-validations: [{rule: self > 1}]}
    maxItems: 5
  objects:
  - given: {f: [1, 2, 1]}
    refused:
    - 'f[0]: FieldValueInvalid: Invalid value: 1: failed rule: self > 1'
    - 'f[2]: FieldValueInvalid: Invalid value: 1: failed rule: self > 1'
- rule: Rules over items
  schema:
    type: array
    items: {type: string, maxLength: 5}
    maxItems: 5
    x-kubernetes-validations: [{rule: 'self.all(x, x != ''a'')'}]
  objects:
  - {given: {f: [b]}, stored: {f: [b]}}
  - given: {f: [b, a]}
    refused: ['f: FieldValueInvalid: Invalid value: failed rule: self.all(x, x != ''a'')']
- rule: Rules are not asked when types are wrong
  schema:
    type: object
    properties:
      a: {type: integer, x-kubernetes-validations: [{rule: self > 3}]}
      b: {type: string}
  objects:
  - given: {f: {a: 1, b: 1}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: null: some validation rules were not checked because the object was invalid;
      correct the existing errors to complete validation'
    - 'f.b: FieldValueTypeInvalid: Invalid value: "integer": f.b in body must be of type string: "integer"'
  - given: {f: {a: x}}
    refused:
    - '<nil>: FieldValueInvalid: Invalid value: null: some validation rules were not checked because the object was invalid;
      correct the existing errors to complete validation'
    - 'f.a: FieldValueTypeInvalid: Invalid value: "string": f.a in body must be of type integer: "string"'
- rule: Rules are asked beside other limits
  schema:
    type: object
    properties:
      a: {type: integer, x-kubernetes-validations: [{rule: self > 3}]}
      b: {type: integer, minimum: 3}
  objects:
  - given: {f: {a: 1, b: 1}}
    refused:
    - 'f.a: FieldValueInvalid: Invalid value: 1: failed rule: self > 3'
    - 'f.b: FieldValueInvalid: Invalid value: 1: f.b in body should be greater than or equal to 3'
- rule: A rule is an expression
  schema: {type: string, x-kubernetes-validations: [{rule: self.nope > 1}]}
  refused:
  - "x-kubernetes-validations[0].rule: FieldValueInvalid: Invalid value: …: compilation failed: ERROR: <input>:1:5: type\
    \ 'string' does not support field selection\n | self.nope > 1\n | ....^"
- rule: A rule says true or false
  schema: {type: string, x-kubernetes-validations: [{rule: self}]}
  refused:
  - 'x-kubernetes-validations[0].rule: FieldValueInvalid: Invalid value: …: cel expression must evaluate to a bool'
- rule: A rule is not empty
  schema: {type: string, x-kubernetes-validations: [{rule: ''}]}
  refused:
  - 'x-kubernetes-validations[0].rule: FieldValueRequired: Required value: rule is not specified'
- rule: A rule's message is one line
  schema: {type: string, x-kubernetes-validations: [{rule: 'true', message: 'a

          b'}]}
  refused:
  - 'x-kubernetes-validations[0].message: FieldValueInvalid: Invalid value: "a\nb": must not contain line breaks'
- rule: A rule's reason is one of four
  schema: {type: string, x-kubernetes-validations: [{rule: 'true', reason: Because}]}
  refused:
  - 'x-kubernetes-validations[0].reason: FieldValueNotSupported: Unsupported value: "Because": supported values: "FieldValueDuplicate",
    "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"'
- rule: A rule's field is there
  schema:
    type: object
    properties: {a: {type: string}}
    x-kubernetes-validations: [{rule: 'true', fieldPath: .b}]
  refused:
  - 'x-kubernetes-validations[0].fieldPath: FieldValueInvalid: Invalid value: ".b": must be a valid path'
- rule: A rule is bounded
  differs: {schemas: the cost of rules is not estimated}
  schema:
    type: array
    items: {type: array, items: {type: string}}
    x-kubernetes-validations: [{rule: 'self.all(x, self.all(y, x.all(a, y.all(b, a==b))))'}]
  refused:
  - 'spec.validation.openAPIV3Schema: FieldValueForbidden: Forbidden: x-kubernetes-validations estimated rule cost total
    for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems,
    maxProperties, and maxLength where arrays, maps, and strings are declared)'
  - 'x-kubernetes-validations[0].rule: FieldValueForbidden: Forbidden: contributed to estimated rule cost total exceeding
    cost limit for entire OpenAPIv3 schema'
  - 'x-kubernetes-validations[0].rule: FieldValueForbidden: Forbidden: estimated rule cost exceeds budget by factor of more
    than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings
    are declared)'
- rule: A rule about the past
  schema:
    type: integer
    x-kubernetes-validations: [{rule: self >= oldSelf, message: never less}]
  objects:
  - {given: {f: 1}, stored: {f: 1}}
- rule: A rule about the past, of items of a list
  schema:
    type: array
    items: {type: integer, x-kubernetes-validations: [{rule: self >= oldSelf}]}
  refused:
  - 'items.x-kubernetes-validations[0].rule: FieldValueInvalid: Invalid value: "self >= oldSelf": oldSelf cannot be used
    on the uncorrelatable portion of the schema within spec.validation.openAPIV3Schema.properties[spec].properties[case].properties[f]'
- rule: A reserved word is escaped
  schema:
    type: object
    properties: {namespace: {type: string}}
    x-kubernetes-validations: [{rule: self.__namespace__ != 'x'}]
  objects:
  - given: {f: {namespace: x}}
    refused: ['f: FieldValueInvalid: Invalid value: failed rule: self.__namespace__ != ''x''']
- rule: A default keeps the rules
  schema: {type: integer, default: 1, x-kubernetes-validations: [{rule: self > 3}]}
  refused: ['default: FieldValueInvalid: Invalid value: 1: failed rule: self > 3']
- rule: Kubernetes' own functions
  schema:
    type: string
    maxLength: 20
    x-kubernetes-validations: [{rule: isQuantity(self) && quantity(self).isLessThan(quantity('5Gi'))}]
  objects:
  - {given: {f: 1Gi}, stored: {f: 1Gi}}
  - given: {f: 6Gi}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "6Gi": failed rule: isQuantity(self) && quantity(self).isLessThan(quantity(''5Gi''))'
  - given: {f: x}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "x": failed rule: isQuantity(self) && quantity(self).isLessThan(quantity(''5Gi''))'
- rule: An integer or a string in a rule
  schema:
    x-kubernetes-int-or-string: true
    x-kubernetes-validations: [{rule: 'type(self) == int ? self > 0 : self.endsWith(''%'')'}]
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - given: {f: 0}
    refused:
    - 'f: FieldValueInvalid: Invalid value: 0: failed rule: type(self) == int ? self > 0 : self.endsWith(''%'')'
  - {given: {f: 5%}, stored: {f: 5%}}
  - given: {f: '5'}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "5": failed rule: type(self) == int ? self > 0 : self.endsWith(''%'')'
- rule: Addresses and networks are known
  schema:
    type: string
    maxLength: 50
    x-kubernetes-validations: [{rule: isIP(self) || isCIDR(self), message: no address}]
  objects:
  - {given: {f: 1.2.3.4}, stored: {f: 1.2.3.4}}
  - {given: {f: '::/0'}, stored: {f: '::/0'}}
  - given: {f: 1.2.3.4/33}
    refused: ['f: FieldValueInvalid: Invalid value: "1.2.3.4/33": no address']
- rule: A rule that fails refuses the object
  schema:
    type: array
    maxItems: 5
    items: {type: integer}
    x-kubernetes-validations: [{rule: 'self[1] / self[0] > 0'}]
  objects:
  - {given: {f: [1, 1]}, stored: {f: [1, 1]}}
  - given: {f: [1]}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "array": index out of bounds: 1 evaluating rule: self[1] / self[0] > 0'
  - given: {f: [0, 1]}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "array": division by zero evaluating rule: self[1] / self[0] > 0'
- rule: A string that is no integer refuses the object
  schema: {type: string, maxLength: 30, x-kubernetes-validations: [{rule: int(self) > 0}]}
  objects:
  - {given: {f: '3'}, stored: {f: '3'}}
  - given: {f: large}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "string": type conversion error from ''string'' to ''int'' evaluating rule:
      int(self) > 0'
  - given: {f: '99999999999999999999'}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "string": type conversion error from ''string'' to ''int'' evaluating rule:
      int(self) > 0'
- rule: A string that is no number refuses the object
  schema:
    type: string
    maxLength: 30
    x-kubernetes-validations: [{rule: double(self) > 0.0}]
  objects:
  - {given: {f: '1.5'}, stored: {f: '1.5'}}
  - given: {f: x}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "string": type conversion error from ''string'' to ''double'' evaluating rule:
      double(self) > 0.0'
  - {given: {f: 0x1p-2}, stored: {f: 0x1p-2}}
  - {given: {f: '1_0'}, stored: {f: '1_0'}}
- rule: A string that is no boolean refuses the object
  schema: {type: string, maxLength: 30, x-kubernetes-validations: [{rule: bool(self)}]}
  objects:
  - {given: {f: 'true'}, stored: {f: 'true'}}
  - {given: {f: T}, stored: {f: T}}
  - given: {f: x}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "string": type conversion error from ''string'' to ''bool'' evaluating rule:
      bool(self)'
- rule: A string that is no duration refuses the object
  schema:
    type: string
    maxLength: 30
    x-kubernetes-validations: [{rule: duration(self) > duration('0s')}]
  objects:
  - {given: {f: 1h}, stored: {f: 1h}}
  - given: {f: 1d}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "string": type conversion error from ''string'' to ''google.protobuf.Duration''
      evaluating rule: duration(self) > duration(''0s'')'
  - {given: {f: 1µs}, stored: {f: 1µs}}
- rule: A string that is no time refuses the object
  schema:
    type: string
    maxLength: 30
    x-kubernetes-validations: [{rule: 'timestamp(self) > timestamp(''2020-01-01T00:00:00Z'')'}]
  objects:
  - {given: {f: '2021-01-01T00:00:00Z'}, stored: {f: '2021-01-01T00:00:00Z'}}
  - given: {f: x}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "string": type conversion error from ''string'' to ''google.protobuf.Timestamp''
      evaluating rule: timestamp(self) > timestamp(''2020-01-01T00:00:00Z'')'
- rule: A string that is no quantity refuses the object
  schema:
    type: string
    maxLength: 30
    x-kubernetes-validations: [{rule: quantity(self).isLessThan(quantity('1Gi'))}]
  objects:
  - {given: {f: 1Mi}, stored: {f: 1Mi}}
  - given: {f: x}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "string": quantities must match the regular expression ''^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$''
      evaluating rule: quantity(self).isLessThan(quantity(''1Gi''))'
- rule: An overflow or a modulus by zero refuses the object
  schema: {type: integer, x-kubernetes-validations: [{rule: 10 % self < self * self}]}
  objects:
  - {given: {f: 5}, stored: {f: 5}}
  - given: {f: 0}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "integer": modulus by zero evaluating rule: 10 % self < self * self'
  - given: {f: 4611686018427387904}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "integer": integer overflow evaluating rule: 10 % self < self * self'
- rule: An index outside a string refuses the object
  schema:
    type: string
    maxLength: 30
    x-kubernetes-validations: [{rule: self.substring(2) != ''}]
  objects:
  - {given: {f: abc}, stored: {f: abc}}
  - given: {f: a}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "string": index out of range: 2 evaluating rule: self.substring(2) != '''''
- rule: The other type of an int-or-string refuses the object
  schema: {x-kubernetes-int-or-string: true, x-kubernetes-validations: [{rule: self > 0}]}
  objects:
  - {given: {f: 1}, stored: {f: 1}}
  - given: {f: 50%}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "": ''no such overload'': call arguments did not match a supported operator,
      function or macro signature for rule: self > 0'
- rule: A failure for one item refuses the object
  schema:
    type: array
    maxItems: 5
    items: {type: string, maxLength: 9}
    x-kubernetes-validations: [{rule: 'size(self) == 0 || self.all(x, int(x) > 0)'}]
  objects:
  - {given: {f: ['1']}, stored: {f: ['1']}}
  - given: {f: ['1', a]}
    refused:
    - 'f: FieldValueInvalid: Invalid value: "array": type conversion error from ''string'' to ''int'' evaluating rule: size(self)
      == 0 || self.all(x, int(x) > 0)'
- rule: Another item can outweigh a failure
  schema:
    type: array
    maxItems: 5
    items: {type: string, maxLength: 9}
    x-kubernetes-validations: [{rule: 'self.exists(x, int(x) > 0)'}]
  objects:
  - {given: {f: [a, '1']}, stored: {f: [a, '1']}}
- rule: Another item can outweigh a failure in a negation
  schema:
    type: array
    maxItems: 5
    items: {type: string, maxLength: 9}
    x-kubernetes-validations: [{rule: '!self.all(x, int(x) > 0)'}]
  objects:
  - {given: {f: [a, '0']}, stored: {f: [a, '0']}}
- rule: Another operand can outweigh a failure
  schema:
    type: string
    maxLength: 30
    x-kubernetes-validations: [{rule: isURL(self) || int(self) > 0}]
  objects:
  - {given: {f: 'https://example.com'}, stored: {f: 'https://example.com'}}
- rule: The size of a string is in characters
  schema:
    type: string
    maxLength: 30
    x-kubernetes-validations: [{rule: 'int(self.substring(0, self.size() - 1)) > 0'}]
  objects:
  - {given: {f: 50€}, stored: {f: 50€}}
- rule: One false item decides a negated conjunction despite an error
  schema:
    type: array
    maxItems: 5
    items: {type: string, maxLength: 30}
    x-kubernetes-validations: [{rule: '!(self.size() > 0 && self.all(x, int(x) > 0))'}]
  objects:
  - {given: {f: [a, '0']}, stored: {f: [a, '0']}}
