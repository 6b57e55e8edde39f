# In the style of KEDA: string maps, optional blocks, its own scaling settings.
group: keda.sh
kind: ScaledObject
spec:
  type: object
  required: [scaleTargetRef, triggers]
  properties:
    scaleTargetRef:
      type: object
      required: [name]
      properties: {apiVersion: {type: string}, kind: {type: string}, name: {type: string}}
    minReplicaCount: {type: integer, format: int32}
    maxReplicaCount: {type: integer, format: int32}
    fallback:
      type: object
      required: [failureThreshold, replicas]
      properties:
        behavior: {type: string, default: static, enum: [static, currentReplicas, currentReplicasIfHigher]}
        failureThreshold: {type: integer, format: int32}
        replicas: {type: integer, format: int32}
    triggers:
      type: array
      items:
        type: object
        required: [metadata, type]
        properties:
          type: {type: string}
          metadata: {type: object, additionalProperties: {type: string}}
          authenticationRef: {type: object, required: [name], properties: {kind: {type: string}, name: {type: string}}}
objects:
- given:
    scaleTargetRef: {name: worker}
    triggers: [{type: cron, metadata: {start: 0 6 * * *, desiredReplicas: '10'}}]
- given:
    scaleTargetRef: {name: worker}
    fallback: {failureThreshold: 3, replicas: 6}
    triggers: []
  stored:
    fallback: {behavior: static, failureThreshold: 3, replicas: 6}
    scaleTargetRef: {name: worker}
    triggers: []
- given:
    scaleTargetRef: {name: worker}
    triggers: [{type: cron, metadata: {desiredReplicas: 10}}, {type: cpu}]
  refused:
  - 'spec.triggers[0].metadata.desiredReplicas: FieldValueTypeInvalid: Invalid value: "integer": spec.triggers[0].metadata.desiredReplicas
    in body must be of type string: "integer"'
  - 'spec.triggers[1].metadata: FieldValueRequired: Required value'
- given:
    scaleTargetRef: {name: worker}
    triggers: [{type: cpu, metadata: null}]
    maxReplicaCount: 2147483648
  refused:
  - '<nil>: FieldValueInvalid: Invalid value: "": Checked value must be of type integer with format int32 in spec.maxReplicaCount'
  - 'spec.triggers[0].metadata: FieldValueRequired: Required value'
