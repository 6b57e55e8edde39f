# In the style of Strimzi: unions with a type field, size patterns, free-form configuration.
group: kafka.strimzi.io
kind: Kafka
spec:
  type: object
  required: [kafka]
  properties:
    kafka:
      type: object
      required: [listeners]
      properties:
        version: {type: string}
        replicas: {type: integer, minimum: 1}
        config: {type: object, x-kubernetes-preserve-unknown-fields: true}
        listeners:
          type: array
          minItems: 1
          items:
            type: object
            required: [name, port, type, tls]
            properties:
              name: {type: string, pattern: '^[a-z0-9]{1,11}$'}
              port: {type: integer, minimum: 9092}
              type: {type: string, enum: [internal, route, loadbalancer, nodeport, ingress, cluster-ip]}
              tls: {type: boolean}
        storage:
          type: object
          required: [type]
          properties:
            type: {type: string, enum: [ephemeral, persistent-claim, jbod]}
            size: {type: string, pattern: '^([0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'}
            deleteClaim: {type: boolean}
            volumes:
              type: array
              items: {type: object, required: [id], properties: {id: {type: integer, minimum: 0}, size: {type: string}}}
objects:
- given:
    kafka:
      replicas: 3
      config: {offsets.topic.replication.factor: 3, min.insync.replicas: 2}
      listeners: [{name: plain, port: 9092, type: internal, tls: false}]
      storage: {type: jbod, volumes: [{id: 0, size: 100Gi}]}
- given: {kafka: {replicas: 0, listeners: [], storage: {size: big}}}
  refused:
  - 'spec.kafka.listeners: FieldValueInvalid: Invalid value: 0: spec.kafka.listeners in body should have at least 1 items'
  - 'spec.kafka.replicas: FieldValueInvalid: Invalid value: 0: spec.kafka.replicas in body should be greater than or equal
    to 1'
  - 'spec.kafka.storage.size: FieldValueInvalid: Invalid value: "big": spec.kafka.storage.size in body should match ''^([0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'''
  - 'spec.kafka.storage.type: FieldValueRequired: Required value'
- given:
    kafka: {listeners: [{name: too-long-a-name, port: 80, type: other, tls: 'no'}]}
  refused:
  - 'spec.kafka.listeners[0].name: FieldValueInvalid: Invalid value: "too-long-a-name": spec.kafka.listeners[0].name in
    body should match ''^[a-z0-9]{1,11}$'''
  - 'spec.kafka.listeners[0].port: FieldValueInvalid: Invalid value: 80: spec.kafka.listeners[0].port in body should be
    greater than or equal to 9092'
  - 'spec.kafka.listeners[0].tls: FieldValueTypeInvalid: Invalid value: "string": spec.kafka.listeners[0].tls in body must
    be of type boolean: "string"'
  - 'spec.kafka.listeners[0].type: FieldValueNotSupported: Unsupported value: "other": supported values: "internal", "route",
    "loadbalancer", "nodeport", "ingress", "cluster-ip"'
