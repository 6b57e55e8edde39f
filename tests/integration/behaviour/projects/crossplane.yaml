# In the style of Crossplane: embedded resources, map lists, an immutable field.
group: apiextensions.crossplane.io
kind: Composition
scope: Cluster
spec:
  type: object
  required: [compositeTypeRef]
  properties:
    compositeTypeRef:
      type: object
      required: [apiVersion, kind]
      properties: {apiVersion: {type: string}, kind: {type: string}}
      x-kubernetes-validations: [{rule: self == oldSelf, message: Value is immutable}]
    mode: {type: string, default: Pipeline, enum: [Pipeline]}
    pipeline:
      type: array
      maxItems: 99
      minItems: 1
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [step]
      items:
        type: object
        required: [functionRef, step]
        properties:
          step: {type: string}
          functionRef: {type: object, required: [name], properties: {name: {type: string}}}
          input: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
objects:
- given:
    compositeTypeRef: {apiVersion: example.org/v1, kind: Bucket}
    pipeline:
    - step: patch
      functionRef: {name: patch-and-transform}
      input:
        apiVersion: pt.fn.crossplane.io/v1
        kind: Resources
        resources: [{name: b, base: {spec: {region: eu}}}]
  stored:
    compositeTypeRef: {apiVersion: example.org/v1, kind: Bucket}
    mode: Pipeline
    pipeline:
    - functionRef: {name: patch-and-transform}
      input:
        apiVersion: pt.fn.crossplane.io/v1
        kind: Resources
        resources: [{base: {spec: {region: eu}}, name: b}]
      step: patch
- given:
    compositeTypeRef: {apiVersion: example.org/v1, kind: Bucket}
    pipeline:
    - {step: a, functionRef: {name: f}, input: {resources: []}}
    - {step: a, functionRef: {}}
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: null: some validation rules were not checked because the object was invalid;
    correct the existing errors to complete validation'
  - 'spec.pipeline[0].input.apiVersion: FieldValueRequired: Required value'
  - 'spec.pipeline[0].input.kind: FieldValueRequired: Required value'
  - 'spec.pipeline[1].functionRef.name: FieldValueRequired: Required value'
  - 'spec.pipeline[1]: FieldValueDuplicate: Duplicate value: {"step":"a"}'
- given: {compositeTypeRef: {kind: Bucket}, mode: Resources, pipeline: []}
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: null: some validation rules were not checked because the object was invalid;
    correct the existing errors to complete validation'
  - 'spec.compositeTypeRef.apiVersion: FieldValueRequired: Required value'
  - 'spec.mode: FieldValueNotSupported: Unsupported value: "Resources": supported values: "Pipeline"'
  - 'spec.pipeline: FieldValueInvalid: Invalid value: 0: spec.pipeline in body should have at least 1 items'
