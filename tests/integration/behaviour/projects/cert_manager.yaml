# In the style of cert-manager: durations as strings, references, alternatives without types.
group: cert-manager.io
kind: Certificate
spec:
  type: object
  required: [issuerRef, secretName]
  properties:
    secretName: {type: string}
    commonName: {type: string}
    dnsNames: {type: array, items: {type: string}, x-kubernetes-list-type: atomic}
    duration: {type: string}
    renewBeforePercentage: {type: integer, format: int32}
    issuerRef:
      type: object
      required: [name]
      properties: {group: {type: string}, kind: {type: string}, name: {type: string}}
    privateKey:
      type: object
      properties:
        algorithm: {type: string, enum: [RSA, ECDSA, Ed25519]}
        rotationPolicy: {type: string, enum: [Never, Always]}
        size: {type: integer}
    usages:
      type: array
      items: {type: string, enum: [signing, digital signature, server auth, client auth]}
objects:
- given:
    secretName: web-tls
    issuerRef: {name: ca, kind: ClusterIssuer}
    dnsNames: [a.example, b.example]
- given:
    secretName: web-tls
    issuerRef: {kind: Issuer}
    privateKey: {algorithm: DSA, size: big}
  refused:
  - 'spec.issuerRef.name: FieldValueRequired: Required value'
  - 'spec.privateKey.algorithm: FieldValueNotSupported: Unsupported value: "DSA": supported values: "RSA", "ECDSA", "Ed25519"'
  - 'spec.privateKey.size: FieldValueTypeInvalid: Invalid value: "string": spec.privateKey.size in body must be of type
    integer: "string"'
- given:
    secretName: web-tls
    issuerRef: {name: ca}
    usages: [signing, magic]
    renewBeforePercentage: 4294967296
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer with format int32 in spec.renewBeforePercentage'
  - 'spec.usages[1]: FieldValueNotSupported: Unsupported value: "magic": supported values: "signing", "digital signature",
    "server auth", "client auth"'
- given: {secretName: web-tls, issuerRef: {name: ca, uid: x}, dnsName: typo.example}
  stored: {issuerRef: {name: ca}, secretName: web-tls}
