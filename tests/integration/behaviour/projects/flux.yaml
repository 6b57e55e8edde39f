# In the style of Flux: duration patterns, references to certain kinds, free-form fields.
group: helm.toolkit.fluxcd.io
kind: HelmRelease
spec:
  type: object
  required: [interval]
  properties:
    interval: {type: string, pattern: '^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$'}
    suspend: {type: boolean}
    releaseName: {type: string, maxLength: 53, minLength: 1}
    chart:
      type: object
      required: [spec]
      properties:
        spec:
          type: object
          required: [chart, sourceRef]
          properties:
            chart: {type: string}
            version: {type: string, default: '*'}
            sourceRef:
              type: object
              required: [name]
              properties: {kind: {type: string, enum: [HelmRepository, GitRepository, Bucket]}, name: {type: string, maxLength: 253, minLength: 1}}
    chartRef: {type: object, required: [kind, name], properties: {kind: {type: string}, name: {type: string}}}
    dependsOn:
      type: array
      items: {type: object, required: [name], properties: {name: {type: string}, namespace: {type: string}}}
    install: {type: object, properties: {remediation: {type: object, properties: {retries: {type: integer}}}}}
    values: {x-kubernetes-preserve-unknown-fields: true}
  x-kubernetes-validations:
  - {message: either chart or chartRef must be set, rule: '(has(self.chart) && !has(self.chartRef)) || (!has(self.chart) && has(self.chartRef))'}
objects:
- given:
    interval: 10m
    chart: {spec: {chart: podinfo, sourceRef: {kind: HelmRepository, name: podinfo}}}
    values: {replicaCount: 2, nested: {null-value: null}}
  stored:
    chart:
      spec:
        chart: podinfo
        sourceRef: {kind: HelmRepository, name: podinfo}
        version: '*'
    interval: 10m
    values: {nested: {null-value: null}, replicaCount: 2}
- given: {interval: 10m, chartRef: {kind: OCIRepository, name: a}, values: [1, two]}
- given: {interval: 10m}
  refused: ['spec: FieldValueInvalid: Invalid value: either chart or chartRef must be set']
- given: {interval: 10 m, releaseName: '', chart: {spec: {sourceRef: {kind: Git}}}}
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: null: some validation rules were not checked because the object was invalid;
    correct the existing errors to complete validation'
  - 'spec.chart.spec.chart: FieldValueRequired: Required value'
  - 'spec.chart.spec.sourceRef.kind: FieldValueNotSupported: Unsupported value: "Git": supported values: "HelmRepository",
    "GitRepository", "Bucket"'
  - 'spec.chart.spec.sourceRef.name: FieldValueRequired: Required value'
  - 'spec.interval: FieldValueInvalid: Invalid value: "10 m": spec.interval in body should match ''^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$'''
  - 'spec.releaseName: FieldValueInvalid: Invalid value: "": spec.releaseName in body should be at least 1 chars long'
