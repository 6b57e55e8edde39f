# Embedded resources.
- rule: An embedded resource has apiVersion and kind
  schema:
    type: object
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
  objects:
  - given: {f: {}}
    refused:
    - 'f.apiVersion: FieldValueRequired: Required value'
    - 'f.kind: FieldValueRequired: Required value'
  - given: {f: {apiVersion: v1}}
    refused: ['f.kind: FieldValueRequired: Required value']
  - given: {f: {kind: Pod}}
    refused: ['f.apiVersion: FieldValueRequired: Required value']
  - given: {f: {apiVersion: v1, kind: Pod}}
    stored: {f: {apiVersion: v1, kind: Pod}}
  - given: {f: {apiVersion: apps/v1, kind: Deployment, spec: {a: 1}}}
    stored: {f: {apiVersion: apps/v1, kind: Deployment, spec: {a: 1}}}
- rule: They are words of their kind
  schema:
    type: object
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
  objects:
  - given: {f: {apiVersion: '', kind: ''}}
    refused:
    - 'f.apiVersion: FieldValueInvalid: Invalid value: "": must not be empty'
    - 'f.kind: FieldValueInvalid: Invalid value: "": must not be empty'
  - given: {f: {apiVersion: a/b/c, kind: Pod}}
    refused:
    - 'f.apiVersion: FieldValueInvalid: Invalid value: "a/b/c": unexpected GroupVersion string: a/b/c'
  - given: {f: {apiVersion: v1, kind: my_pod}}
    refused:
    - 'f.kind: FieldValueInvalid: Invalid value: "my_pod": may have mixed case, but should otherwise match: a DNS-1035 label
      must consist of lower case alphanumeric characters or ''-'', start with an alphabetic character, and end with an alphanumeric
      character (e.g. ''my-name'',  or ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
  - given: {f: {apiVersion: 1, kind: Pod}}
    refused: 'Case in version "v1" cannot be handled as a Case: f.apiVersion: Invalid value: 1: must be a string'
  - given: {f: {apiVersion: v1, kind: [Pod]}}
    refused: 'Case in version "v1" cannot be handled as a Case: f.kind: Invalid value: ["Pod"]: must be a string'
- rule: Its metadata is checked like any other
  schema:
    type: object
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
  objects:
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {name: a}}}
    stored: {f: {apiVersion: v1, kind: Pod, metadata: {name: a}}}
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {name: A_b}}}
    stored: {f: {apiVersion: v1, kind: Pod, metadata: {name: A_b}}}
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {name: a/b}}}
    refused: ['f.metadata.name: FieldValueInvalid: Invalid value: "a/b": may not contain ''/''']
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {generateName: a-}}}
    stored: {f: {apiVersion: v1, kind: Pod, metadata: {generateName: a-}}}
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {labels: {a: b c}}}}
    refused:
    - 'f.metadata.labels: FieldValueInvalid: Invalid value: "b c": a valid label must be an empty string or consist of alphanumeric
      characters, ''-'', ''_'' or ''.'', and must start and end with an alphanumeric character (e.g. ''MyValue'',  or ''my_value'',  or
      ''12345'', regex used for validation is ''(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?'')'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {labels: {a b: c}}}}
    refused:
    - 'f.metadata.labels: FieldValueInvalid: Invalid value: "a b": name part must consist of alphanumeric characters, ''-'',
      ''_'' or ''.'', and must start and end with an alphanumeric character (e.g. ''MyName'',  or ''my.name'',  or ''123-abc'',
      regex used for validation is ''([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]'')'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {labels: {a: 1}}}}
    refused: 'Case in version "v1" cannot be handled as a Case: f.metadata: Invalid value: {"labels":{"a":1}}: json: cannot
      unmarshal number into Go struct field ObjectMeta.labels of type string'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {namespace: N}}}
    refused:
    - 'f.metadata.namespace: FieldValueInvalid: Invalid value: "N": a lowercase RFC 1123 label must consist of lower case
      alphanumeric characters or ''-'', and must start and end with an alphanumeric character (e.g. ''my-name'',  or ''123-abc'',
      regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?'')'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {namespace: n}}}
    stored: {f: {apiVersion: v1, kind: Pod, metadata: {namespace: n}}}
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {annotations: {a b: c}}}}
    refused:
    - 'f.metadata.annotations: FieldValueInvalid: Invalid value: "a b": name part must consist of alphanumeric characters,
      ''-'', ''_'' or ''.'', and must start and end with an alphanumeric character (e.g. ''MyName'',  or ''my.name'',  or
      ''123-abc'', regex used for validation is ''([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]'')'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {finalizers: [x]}}}
    stored: {f: {apiVersion: v1, kind: Pod, metadata: {finalizers: [x]}}}
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {finalizers: [a b]}}}
    refused:
    - 'f.metadata.finalizers: FieldValueInvalid: Invalid value: "a b": name part must consist of alphanumeric characters,
      ''-'', ''_'' or ''.'', and must start and end with an alphanumeric character (e.g. ''MyName'',  or ''my.name'',  or
      ''123-abc'', regex used for validation is ''([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]'')'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {ownerReferences: [{name: x}]}}}
    refused:
    - 'f.metadata.ownerReferences[0].apiVersion: FieldValueRequired: Required value: must not be empty'
    - 'f.metadata.ownerReferences[0].kind: FieldValueRequired: Required value: must not be empty'
    - 'f.metadata.ownerReferences[0].uid: FieldValueRequired: Required value: must not be empty'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {unknown: 1, name: a}}}
    stored: {f: {apiVersion: v1, kind: Pod, metadata: {name: a}}}
  - given: {f: {apiVersion: v1, kind: Pod, metadata: []}}
    refused: 'Case in version "v1" cannot be handled as a Case: f.metadata: Invalid value: []: json: cannot unmarshal array
      into Go value of type v1.ObjectMeta'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: a}}
    refused: 'Case in version "v1" cannot be handled as a Case: f.metadata: Invalid value: "a": json: cannot unmarshal string
      into Go value of type v1.ObjectMeta'
  - given: {f: {apiVersion: v1, kind: Pod, metadata: {creationTimestamp: null}}}
    stored: {f: {apiVersion: v1, kind: Pod, metadata: {}}}
  - given:
      f:
        apiVersion: v1
        kind: Pod
        metadata: {creationTimestamp: '2020-01-01T00:00:00Z'}
    stored:
      f:
        apiVersion: v1
        kind: Pod
        metadata: {creationTimestamp: '2020-01-01T00:00:00Z'}
  - given:
      f:
        apiVersion: v1
        kind: Pod
        metadata: {resourceVersion: '1', uid: u, generation: 3}
    stored:
      f:
        apiVersion: v1
        kind: Pod
        metadata: {generation: 3, resourceVersion: '1', uid: u}
- rule: Embedded in lists and maps
  schema:
    type: object
    properties:
      l:
        type: array
        items:
          type: object
          x-kubernetes-embedded-resource: true
          x-kubernetes-preserve-unknown-fields: true
      m:
        type: object
        additionalProperties:
          type: object
          x-kubernetes-embedded-resource: true
          x-kubernetes-preserve-unknown-fields: true
  objects:
  - given: {f: {l: [{kind: A}], m: {x: {apiVersion: v1}}}}
    refused:
    - 'f.l[0].apiVersion: FieldValueRequired: Required value'
    - 'f.m[x].kind: FieldValueRequired: Required value'
- rule: An embedded resource may be required to say its name
  schema:
    type: object
    properties:
      metadata: {type: object, properties: {name: {type: string}}, required: [name]}
    x-kubernetes-embedded-resource: true
    x-kubernetes-preserve-unknown-fields: true
  objects:
  - given: {f: {apiVersion: v1, kind: A}}
    stored: {f: {apiVersion: v1, kind: A}}
  - given: {f: {apiVersion: v1, kind: A, metadata: {}}}
    refused: ['f.metadata.name: FieldValueRequired: Required value']
