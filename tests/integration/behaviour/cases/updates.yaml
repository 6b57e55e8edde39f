# Allowed and rejected updates of an established CRD.
- rule: Names and scope stay, but for short ones
  definition: {}
  updates:
  - given: {spec: {scope: Cluster}}
    refused: ['spec.scope: FieldValueInvalid: Invalid value: "Cluster": field is immutable']
  - given: {spec: {names: {kind: Other}}}
    refused: ['spec.names.kind: FieldValueInvalid: Invalid value: "Other": field is immutable']
  - given: {spec: {names: {plural: others}}}
    refused: ['spec.names.plural: FieldValueInvalid: Invalid value: "others": field is immutable']
  - given: {spec: {group: other.dev}}
    refused: ['spec.group: FieldValueInvalid: Invalid value: "other.dev": field is immutable']
  - given:
      spec:
        names: {singular: other, listKind: OtherList, shortNames: [o], categories: [all]}
- rule: A stored version stays, as long as it may be in storage
  definition: {versions: {v1: {}, v2: {}}}
  updates:
  - given: {versions: {v2: {}}}
    refused:
    - 'status.storedVersions[0]: FieldValueInvalid: Invalid value: "v1": missing from spec.versions; v1 was previously a
      storage version, and must remain in spec.versions until a storage migration ensures no data remains persisted in v1
      and removes v1 from status.storedVersions'
  - given:
      spec:
        versions:
        - name: v1
          served: true
          storage: false
          schema: {openAPIV3Schema: {type: object}}
        - name: v2
          served: true
          storage: true
          schema: {openAPIV3Schema: {type: object}}
  - {given: {versions: {v1: {served: false}, v2: {}}}}
  - {given: {versions: {v1: {}}}}
  - {given: {versions: {v1: {}, v3: {}}}}
- rule: A schema may become anything that is good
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
                l: {type: array, items: {type: string}, x-kubernetes-list-type: set}
  updates:
  - given:
      versions:
        v1:
          schema:
            type: object
            properties: {spec: {type: object, properties: {a: {type: integer}}}}
  - given:
      versions:
        v1:
          schema:
            type: object
            properties:
              spec: {type: object, properties: {l: {type: array, items: {type: string}}}}
  - given:
      versions:
        v1:
          schema:
            type: object
            properties:
              spec:
                type: object
                properties: {l: {type: array, items: {type: string}, x-kubernetes-list-type: atomic}}
  - given:
      versions:
        v1:
          schema: {type: object, properties: {spec: {type: object, properties: {a: {}}}}}
    refused:
    - 'spec.validation.openAPIV3Schema.properties[spec].properties[a].type: FieldValueRequired: Required value: must not
      be empty for specified object fields'
  - {given: {versions: {v1: {}}}}
- rule: Rules that cost too much can't come later either
  differs: {updates: the cost of rules is not estimated}
  definition: {}
  updates:
  - given:
      versions:
        v1:
          schema:
            type: object
            properties:
              spec:
                type: object
                properties:
                  a:
                    type: array
                    items: {type: string}
                    x-kubernetes-validations: [{rule: 'self.all(x, self.all(y, self.all(z, x == y || y == z)))'}]
    refused:
    - 'spec.validation.openAPIV3Schema.properties[spec].properties[a].x-kubernetes-validations[0].rule: FieldValueForbidden:
      Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema'
    - 'spec.validation.openAPIV3Schema.properties[spec].properties[a].x-kubernetes-validations[0].rule: FieldValueForbidden:
      Forbidden: estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems,
      maxProperties, and maxLength where arrays, maps, and strings are declared)'
    - 'spec.validation.openAPIV3Schema: FieldValueForbidden: Forbidden: x-kubernetes-validations estimated rule cost total
      for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems,
      maxProperties, and maxLength where arrays, maps, and strings are declared)'
- rule: preserveUnknownFields does not come back
  definition: {}
  updates:
  - given: {spec: {preserveUnknownFields: true}}
    refused:
    - 'spec.preserveUnknownFields: FieldValueInvalid: Invalid value: true: cannot set to true, set x-kubernetes-preserve-unknown-fields
      to true in spec.versions[*].schema instead'
- rule: A conversion may come and go
  definition: {}
  updates:
  - given:
      spec:
        conversion:
          strategy: Webhook
          webhook: {clientConfig: {url: 'https://example.com/convert'}, conversionReviewVersions: [v1]}
  - {given: {spec: {conversion: null}}}
- rule: Subresources and columns may come
  definition: {}
  updates:
  - given:
      versions:
        v1:
          subresources: {status: {}}
          additionalPrinterColumns: [{name: A, type: string, jsonPath: .spec.a}]
  - given:
      versions: {v1: {additionalPrinterColumns: [{name: A, type: x, jsonPath: .spec.a}]}}
    refused:
    - 'spec.additionalPrinterColumns[0].type: FieldValueInvalid: Invalid value: "x": must be one of boolean,date,integer,number,string'
- rule: The name of a definition stays
  definition: {}
  updates:
  - given: {metadata: {name: other}}
    refused: the name of the object (other) does not match the name on the URL (cases.cases.dev)
