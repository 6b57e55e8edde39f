# Whole CRDs: names, versions and other fields outside the schemas.
- rule: A good one
  definition: {}
- rule: The name is that of the resource and the group
  definition: {metadata: {name: case.cases.dev}}
  refused:
  - 'metadata.name: FieldValueInvalid: Invalid value: "case.cases.dev": must be spec.names.plural+"."+spec.group'
- rule: A group has a dot
  definition: {metadata: {name: cases.dev}, spec: {group: dev}}
  refused:
  - 'spec.group: FieldValueInvalid: Invalid value: "dev": should be a domain with at least one dot'
- rule: A group is needed
  definition: {spec: {group: null}}
  refused:
  - 'metadata.name: FieldValueInvalid: Invalid value: "cases.cases.dev": must be spec.names.plural+"."+spec.group'
  - 'spec.group: FieldValueRequired: Required value'
- rule: A group is a domain
  definition: {metadata: {name: cases.Cases.dev}, spec: {group: Cases.dev}}
  refused:
  - 'metadata.name: FieldValueInvalid: Invalid value: "cases.Cases.dev": a lowercase RFC 1123 subdomain must consist of
    lower case alphanumeric characters, ''-'' or ''.'', and must start and end with an alphanumeric character (e.g. ''example.com'',
    regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*'')'
  - 'spec.group: FieldValueInvalid: Invalid value: "Cases.dev": a lowercase RFC 1123 subdomain must consist of lower case
    alphanumeric characters, ''-'' or ''.'', and must start and end with an alphanumeric character (e.g. ''example.com'',
    regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*'')'
- rule: Kubernetes' own groups want an approval
  definition: {metadata: {name: cases.a.k8s.io}, spec: {group: a.k8s.io}}
  refused:
  - 'metadata.annotations[api-approved.kubernetes.io]: FieldValueRequired: Required value: protected groups must have approval
    annotation "api-approved.kubernetes.io", see https://github.com/kubernetes/enhancements/pull/1111'
- rule: Kubernetes' own groups with an approval
  definition:
    metadata:
      name: cases.a.k8s.io
      annotations: {api-approved.kubernetes.io: 'https://github.com/kubernetes/enhancements/pull/1111'}
    spec: {group: a.k8s.io}
- rule: Kubernetes' own groups with a nonsense approval
  definition:
    metadata: {name: cases.a.k8s.io, annotations: {api-approved.kubernetes.io: 'yes'}}
    spec: {group: a.k8s.io}
  refused:
  - 'metadata.annotations[api-approved.kubernetes.io]: FieldValueInvalid: Invalid value: "yes": protected groups must have
    approval annotation "api-approved.kubernetes.io" with either a URL or a reason starting with "unapproved", see https://github.com/kubernetes/enhancements/pull/1111'
- rule: A scope is needed
  definition: {spec: {scope: null}}
  refused: ['spec.scope: FieldValueRequired: Required value']
- rule: A scope is one of two
  definition: {spec: {scope: Everywhere}}
  refused:
  - 'spec.scope: FieldValueNotSupported: Unsupported value: "Everywhere": supported values: "Cluster", "Namespaced"'
- rule: Names are needed
  definition: {spec: {names: null}}
  refused:
  - 'metadata.name: FieldValueInvalid: Invalid value: "cases.cases.dev": must be spec.names.plural+"."+spec.group'
  - 'spec.names.kind: FieldValueRequired: Required value'
  - 'spec.names.listKind: FieldValueRequired: Required value'
  - 'spec.names.plural: FieldValueRequired: Required value'
  - 'spec.names.singular: FieldValueRequired: Required value'
- rule: A kind is needed
  definition: {spec: {names: {kind: null}}}
  refused: ['spec.names.kind: FieldValueRequired: Required value']
- rule: Singular and list kind come by themselves
  definition: {spec: {names: {singular: null, listKind: null}}}
- rule: A kind is one word
  definition: {spec: {names: {kind: My_Case}}}
  refused:
  - 'spec.names.kind: FieldValueInvalid: Invalid value: "My_Case": may have mixed case, but should otherwise match: a DNS-1035
    label must consist of lower case alphanumeric characters or ''-'', start with an alphabetic character, and end with
    an alphanumeric character (e.g. ''my-name'',  or ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
- rule: A kind is not its list's
  definition: {spec: {names: {listKind: Case}}}
  refused:
  - 'spec.names.listKind: FieldValueInvalid: Invalid value: "Case": kind and listKind may not be the same'
- rule: A plural is a label
  definition: {spec: {names: {plural: Cases}}}
  refused:
  - 'metadata.name: FieldValueInvalid: Invalid value: "cases.cases.dev": must be spec.names.plural+"."+spec.group'
  - 'spec.names.plural: FieldValueInvalid: Invalid value: "Cases": a DNS-1035 label must consist of lower case alphanumeric
    characters or ''-'', start with an alphabetic character, and end with an alphanumeric character (e.g. ''my-name'',  or
    ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
- rule: Short names and categories are labels
  definition: {spec: {names: {shortNames: [C], categories: [All, all]}}}
  refused:
  - 'spec.names.categories[0]: FieldValueInvalid: Invalid value: "All": a DNS-1035 label must consist of lower case alphanumeric
    characters or ''-'', start with an alphabetic character, and end with an alphanumeric character (e.g. ''my-name'',  or
    ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
  - 'spec.names.shortNames[0]: FieldValueInvalid: Invalid value: "C": a DNS-1035 label must consist of lower case alphanumeric
    characters or ''-'', start with an alphabetic character, and end with an alphanumeric character (e.g. ''my-name'',  or
    ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
- rule: There is a version
  differs: {definitions: an empty list is taken for none at once}
  definition: {spec: {versions: []}}
  refused:
  - 'spec.versions: FieldValueInvalid: Invalid value: []: must have exactly one version marked as storage version'
  - 'status.storedVersions: FieldValueInvalid: Invalid value: null: must have at least one stored version'
- rule: No versions at all
  definition: {spec: {versions: null}}
  refused:
  - 'spec.versions: FieldValueInvalid: Invalid value: null: must have exactly one version marked as storage version'
  - 'status.storedVersions: FieldValueInvalid: Invalid value: null: must have at least one stored version'
- rule: One version is stored
  definition:
    spec:
      versions:
      - name: v1
        served: true
        storage: true
        schema: {openAPIV3Schema: {type: object}}
      - name: v2
        served: true
        storage: true
        schema: {openAPIV3Schema: {type: object}}
  refused:
  - 'spec.versions: FieldValueInvalid: Invalid value: …: must have exactly one version marked as storage version'
  - 'status.storedVersions: FieldValueInvalid: Invalid value: ["v1"]: must have the storage version v2'
- rule: None is stored
  definition:
    spec:
      versions:
      - name: v1
        served: true
        storage: false
        schema: {openAPIV3Schema: {type: object}}
  refused:
  - 'spec.versions: FieldValueInvalid: Invalid value: …: must have exactly one version marked as storage version'
  - 'status.storedVersions: FieldValueInvalid: Invalid value: null: must have at least one stored version'
- rule: Versions have names of their own
  definition:
    spec:
      versions:
      - name: v1
        served: true
        storage: true
        schema: {openAPIV3Schema: {type: object}}
      - name: v1
        served: true
        storage: false
        schema: {openAPIV3Schema: {type: object}}
  refused: ['spec.versions: FieldValueInvalid: Invalid value: …: must contain unique version names']
- rule: A version's name is a label
  definition: {versions: {'1.0': {}}}
  refused:
  - 'spec.version: FieldValueInvalid: Invalid value: "1.0": a DNS-1035 label must consist of lower case alphanumeric characters
    or ''-'', start with an alphabetic character, and end with an alphanumeric character (e.g. ''my-name'',  or ''abc-123'',
    regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
  - 'spec.versions[0].name: FieldValueInvalid: Invalid value: "1.0": a DNS-1035 label must consist of lower case alphanumeric
    characters or ''-'', start with an alphabetic character, and end with an alphanumeric character (e.g. ''my-name'',  or
    ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
- rule: A version has a schema
  definition: {spec: {versions: [{name: v1, served: true, storage: true}]}}
  refused: ['spec.versions[0].schema.openAPIV3Schema: FieldValueRequired: Required value']
- rule: A version that is not served has one too
  definition:
    spec:
      versions:
      - name: v1
        served: true
        storage: true
        schema: {openAPIV3Schema: {type: object}}
      - {name: v2, served: false, storage: false}
  refused: ['spec.versions[1].schema.openAPIV3Schema: FieldValueRequired: Required value']
- rule: Of several versions with schemas of their own, each is judged
  definition: {versions: {v1: {}, v2: {schema: {type: object, properties: {spec: {}}}}}}
  refused:
  - 'spec.versions[1].schema.openAPIV3Schema.properties[spec].type: FieldValueRequired: Required value: must not be empty
    for specified object fields'
- rule: No version need be served
  definition: {versions: {v1: {served: false}}}
- rule: served and storage are needed
  definition: {spec: {versions: [{name: v1, schema: {openAPIV3Schema: {type: object}}}]}}
  refused:
  - 'spec.versions: FieldValueInvalid: Invalid value: …: must have exactly one version marked as storage version'
  - 'status.storedVersions: FieldValueInvalid: Invalid value: null: must have at least one stored version'
- rule: Warnings are of deprecated versions
  definition: {versions: {v1: {deprecationWarning: old}}}
  refused:
  - 'spec.versions[0].deprecationWarning: FieldValueInvalid: Invalid value: "old": can only be set for deprecated versions'
- rule: Warnings are of 256 characters at most, and not empty
  definition:
    versions:
      v1:
        deprecated: true
        deprecationWarning: xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
      v2: {deprecated: true, deprecationWarning: ''}
  refused:
  - 'spec.versions[0].deprecationWarning: FieldValueInvalid: Invalid value: "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx":
    must be <= 256 characters long'
  - 'spec.versions[1].deprecationWarning: FieldValueInvalid: Invalid value: "": must not be an empty string'
- rule: preserveUnknownFields is a thing of the past
  definition: {spec: {preserveUnknownFields: true}}
  refused:
  - 'spec.preserveUnknownFields: FieldValueInvalid: Invalid value: true: cannot set to true, set x-kubernetes-preserve-unknown-fields
    to true in spec.versions[*].schema instead'
- rule: preserveUnknownFields false is fine
  definition: {spec: {preserveUnknownFields: false}}
- rule: The root is an object
  definition: {versions: {v1: {schema: {type: array, items: {type: string}}}}}
  refused:
  - 'spec.validation.openAPIV3Schema.type: FieldValueInvalid: Invalid value: "array": must be object at the root'
- rule: The root has a type
  definition: {versions: {v1: {schema: {properties: {spec: {type: object}}}}}}
  refused:
  - 'spec.validation.openAPIV3Schema.type: FieldValueRequired: Required value: must not be empty at the root'
- rule: The root preserves unknown fields, but has a type still
  definition: {versions: {v1: {schema: {x-kubernetes-preserve-unknown-fields: true}}}}
- rule: The root has no additional properties
  definition:
    versions: {v1: {schema: {type: object, additionalProperties: {type: string}}}}
  refused:
  - 'spec.validation.openAPIV3Schema.additionalProperties: FieldValueForbidden: Forbidden: must not be used at the root'
- rule: The root is not nullable
  definition: {versions: {v1: {schema: {type: object, nullable: true}}}}
  refused:
  - 'spec.validation.openAPIV3Schema.nullable: FieldValueForbidden: Forbidden: nullable cannot be true at the root'
- rule: The root may require, and have a rule
  definition:
    versions:
      v1:
        schema:
          type: object
          required: [spec]
          properties: {spec: {type: object}}
          x-kubernetes-validations: [{rule: has(self.spec)}]
- rule: The root has a default
  definition: {versions: {v1: {schema: {type: object, default: {}}}}}
  refused:
  - 'spec.validation.openAPIV3Schema.default.apiVersion: FieldValueRequired: Required value'
  - 'spec.validation.openAPIV3Schema.default.kind: FieldValueRequired: Required value'
- rule: With a status of its own, the root has no alternatives
  definition:
    versions:
      v1:
        schema:
          type: object
          anyOf: [{required: [spec]}]
          properties: {spec: {type: object}}
        subresources: {status: {}}
  refused:
  - 'spec.validation.openAPIV3Schema: FieldValueInvalid: Invalid value: …: only [Description Type Format Title Maximum ExclusiveMaximum
    Minimum ExclusiveMinimum MaxLength MinLength Pattern MaxItems MinItems UniqueItems MultipleOf Required Items Properties
    ExternalDocs Example XPreserveUnknownFields XValidations] fields are allowed at the root of the schema if the status
    subresource is enabled'
- rule: Without a status of its own, the root has alternatives
  definition:
    versions:
      v1:
        schema:
          type: object
          anyOf: [{required: [spec]}]
          properties: {spec: {type: object}}
- rule: 'Metadata: names can be limited'
  definition:
    versions:
      v1:
        schema:
          type: object
          properties:
            metadata:
              type: object
              properties: {name: {type: string, maxLength: 5, pattern: ^a}}
- rule: 'Metadata: nothing but names can be limited'
  definition:
    versions:
      v1:
        schema:
          type: object
          properties:
            metadata:
              type: object
              properties: {labels: {type: object, additionalProperties: {type: string}}}
  refused:
  - 'spec.validation.openAPIV3Schema.properties[metadata]: FieldValueForbidden: Forbidden: must not specify anything other
    than name and generateName, but metadata is implicitly specified'
- rule: 'Metadata: nothing is required'
  definition:
    versions:
      v1:
        schema:
          type: object
          properties:
            metadata: {type: object, properties: {name: {type: string}}, required: [name]}
  refused:
  - 'spec.validation.openAPIV3Schema.properties[metadata]: FieldValueForbidden: Forbidden: must not specify anything other
    than name and generateName, but metadata is implicitly specified'
- rule: 'Metadata: names together'
  definition:
    versions:
      v1:
        schema:
          type: object
          properties:
            metadata:
              type: object
              properties:
                name: {type: string, maxLength: 5}
                generateName: {type: string, maxLength: 3}
- rule: 'Metadata: an object'
  definition:
    versions: {v1: {schema: {type: object, properties: {metadata: {type: string}}}}}
  refused:
  - 'spec.validation.openAPIV3Schema.properties[metadata].type: FieldValueInvalid: Invalid value: "string": must be object'
- rule: Metadata has no defaults
  definition:
    versions:
      v1:
        schema:
          type: object
          properties: {metadata: {type: object, properties: {name: {type: string, default: a}}}}
  refused:
  - 'spec.validation.openAPIV3Schema.properties[metadata].properties[name].default: FieldValueForbidden: Forbidden: must
    not be set in top-level metadata'
- rule: kind and apiVersion are strings
  definition:
    versions:
      v1:
        schema:
          type: object
          properties: {kind: {type: integer}, apiVersion: {type: object}}
  refused:
  - 'spec.validation.openAPIV3Schema.properties[apiVersion].type: FieldValueInvalid: Invalid value: "object": must be string'
  - 'spec.validation.openAPIV3Schema.properties[kind].type: FieldValueInvalid: Invalid value: "integer": must be string'
- rule: kind and apiVersion have no defaults
  definition:
    versions:
      v1:
        schema:
          type: object
          properties:
            kind: {type: string, default: Case}
            apiVersion: {type: string, default: x/v1}
  refused:
  - 'spec.validation.openAPIV3Schema.properties[apiVersion].default: FieldValueForbidden: Forbidden: must not be set in
    top-level apiVersion'
  - 'spec.validation.openAPIV3Schema.properties[kind].default: FieldValueForbidden: Forbidden: must not be set in top-level
    kind'
- rule: Columns have a name, a type and a path
  definition:
    versions: {v1: {additionalPrinterColumns: [{name: '', type: '', jsonPath: ''}, {}]}}
  refused:
  - 'spec.additionalPrinterColumns[0].JSONPath: FieldValueRequired: Required value'
  - 'spec.additionalPrinterColumns[0].name: FieldValueRequired: Required value'
  - 'spec.additionalPrinterColumns[0].type: FieldValueRequired: Required value: must be one of boolean,date,integer,number,string'
  - 'spec.additionalPrinterColumns[1].JSONPath: FieldValueRequired: Required value'
  - 'spec.additionalPrinterColumns[1].name: FieldValueRequired: Required value'
  - 'spec.additionalPrinterColumns[1].type: FieldValueRequired: Required value: must be one of boolean,date,integer,number,string'
- rule: Columns have one of five types
  definition:
    versions: {v1: {additionalPrinterColumns: [{name: A, type: text, jsonPath: .spec.a}]}}
  refused:
  - 'spec.additionalPrinterColumns[0].type: FieldValueInvalid: Invalid value: "text": must be one of boolean,date,integer,number,string'
- rule: Columns have one of some formats
  definition:
    versions:
      v1:
        additionalPrinterColumns: [{name: A, type: string, jsonPath: .spec.a, format: ipv4}]
  refused:
  - 'spec.additionalPrinterColumns[0].format: FieldValueInvalid: Invalid value: "ipv4": must be one of byte,date,date-time,double,float,int32,int64,password'
- rule: Columns have simple paths
  definition:
    versions: {v1: {additionalPrinterColumns: [{name: A, type: string, jsonPath: spec.a}]}}
  refused:
  - 'spec.additionalPrinterColumns[0].JSONPath: FieldValueInvalid: Invalid value: "spec.a": must be a simple json path starting
    with .'
- rule: Columns may filter
  definition:
    versions:
      v1:
        additionalPrinterColumns:
        - {name: A, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
- rule: Columns' paths are not parsed
  definition:
    versions: {v1: {additionalPrinterColumns: [{name: A, type: string, jsonPath: '.spec['}]}}
- rule: A scale has paths under spec and status
  definition:
    versions:
      v1:
        subresources:
          scale:
            specReplicasPath: .replicas
            statusReplicasPath: .spec.replicas
            labelSelectorPath: .selector
  refused:
  - 'spec.subresources.scale.labelSelectorPath: FieldValueInvalid: Invalid value: ".selector": should be a json path under
    either .spec or .status'
  - 'spec.subresources.scale.specReplicasPath: FieldValueInvalid: Invalid value: ".replicas": should be a json path under
    .spec'
  - 'spec.subresources.scale.statusReplicasPath: FieldValueInvalid: Invalid value: ".spec.replicas": should be a json path
    under .status'
- rule: A scale's paths are needed
  definition: {versions: {v1: {subresources: {scale: {}}}}}
  refused:
  - 'spec.subresources.scale.specReplicasPath: FieldValueRequired: Required value'
  - 'spec.subresources.scale.statusReplicasPath: FieldValueRequired: Required value'
- rule: Selectable fields are scalars of the schema
  definition:
    versions:
      v1:
        schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                a: {type: string}
                b: {type: object}
                c: {type: array, items: {type: string}}
        selectableFields:
        - {jsonPath: .spec.a}
        - {jsonPath: .spec.b}
        - {jsonPath: .spec.x}
        - {jsonPath: '.spec.c[0]'}
        - {jsonPath: ''}
  refused:
  - 'spec.selectableFields[1].jsonPath: FieldValueInvalid: Invalid value: ".spec.b": must point to a field of type string,
    boolean or integer. Enum string fields and strings with formats are allowed.'
  - 'spec.selectableFields[2].jsonPath: FieldValueInvalid: Invalid value: ".spec.x": is an invalid path: does not refer
    to a valid field'
  - 'spec.selectableFields[3].jsonPath: FieldValueInvalid: Invalid value: ".spec.c[0]": is an invalid path: array notation
    is not allowed'
  - 'spec.selectableFields[4].jsonPath: FieldValueRequired: Required value'
- rule: Selectable fields come once, and not from metadata
  definition:
    versions:
      v1:
        schema:
          type: object
          properties: {spec: {type: object, properties: {a: {type: string}}}}
        selectableFields: [{jsonPath: .spec.a}, {jsonPath: .spec.a}, {jsonPath: .metadata.name}]
  refused:
  - 'spec.selectableFields[1].jsonPath: FieldValueDuplicate: Duplicate value: ".spec.a"'
  - 'spec.selectableFields[2].jsonPath: FieldValueInvalid: Invalid value: ".metadata.name": is an invalid path: does not
    refer to a valid field'
- rule: There are 8 selectable fields at most
  definition:
    versions:
      v1:
        schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                f0: {type: string}
                f1: {type: string}
                f2: {type: string}
                f3: {type: string}
                f4: {type: string}
                f5: {type: string}
                f6: {type: string}
                f7: {type: string}
                f8: {type: string}
        selectableFields:
        - {jsonPath: .spec.f0}
        - {jsonPath: .spec.f1}
        - {jsonPath: .spec.f2}
        - {jsonPath: .spec.f3}
        - {jsonPath: .spec.f4}
        - {jsonPath: .spec.f5}
        - {jsonPath: .spec.f6}
        - {jsonPath: .spec.f7}
        - {jsonPath: .spec.f8}
  refused: ['spec.selectableFields: FieldValueTooMany: Too many: 9: must have at most 8 items']
- rule: A conversion is None or Webhook
  definition: {spec: {conversion: {strategy: Magic}}}
  refused:
  - 'spec.conversion.strategy: FieldValueNotSupported: Unsupported value: "Magic": supported values: "None", "Webhook"'
- rule: A conversion by a webhook
  definition:
    spec:
      conversion:
        strategy: Webhook
        webhook: {clientConfig: {url: 'https://example.com/convert'}, conversionReviewVersions: [v1]}
- rule: A webhook has an address
  definition:
    spec: {conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1]}}}
  refused:
  - 'spec.conversion.webhookClientConfig: FieldValueRequired: Required value: required when strategy is set to Webhook'
- rule: A webhook has one address
  definition:
    spec:
      conversion:
        strategy: Webhook
        webhook:
          conversionReviewVersions: [v1]
          clientConfig: {url: 'https://a.b/c', service: {name: a, namespace: b}}
  refused:
  - 'spec.conversion.webhookClientConfig: FieldValueRequired: Required value: exactly one of url or service is required'
- rule: A webhook's address is https
  definition:
    spec:
      conversion:
        strategy: Webhook
        webhook: {conversionReviewVersions: [v1], clientConfig: {url: 'http://a.b/c'}}
  refused:
  - 'spec.conversion.webhookClientConfig.url: FieldValueInvalid: Invalid value: "http": ''https'' is the only allowed URL
    scheme; desired format: https://host[/path]'
- rule: A webhook has versions that are known
  definition:
    spec:
      conversion:
        strategy: Webhook
        webhook: {clientConfig: {url: 'https://example.com/convert'}, conversionReviewVersions: [v9]}
  refused:
  - 'spec.conversion.conversionReviewVersions: FieldValueInvalid: Invalid value: ["v9"]: must include at least one of v1,
    v1beta1'
- rule: A webhook has versions
  definition:
    spec:
      conversion: {strategy: Webhook, webhook: {clientConfig: {url: 'https://example.com/convert'}}}
  refused: ['spec.conversion.conversionReviewVersions: FieldValueRequired: Required value']
- rule: No conversion has no webhook
  definition:
    spec:
      conversion:
        strategy: None
        webhook: {clientConfig: {url: 'https://example.com/convert'}, conversionReviewVersions: [v1]}
  refused:
  - 'spec.conversion.conversionReviewVersions: FieldValueForbidden: Forbidden: should not be set when strategy is not set
    to Webhook'
  - 'spec.conversion.webhookClientConfig: FieldValueForbidden: Forbidden: should not be set when strategy is not set to
    Webhook'
