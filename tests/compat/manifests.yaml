# The objects of the recorded state file, by their API paths.
/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com:
  apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: widgets.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {plural: widgets, kind: Widget}
    versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema: &anything {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
/apis/apiextensions.k8s.io/v1/customresourcedefinitions/gadgets.example.com:
  apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: gadgets.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {plural: gadgets, kind: Gadget}
    versions:
    - {name: v1alpha1, served: true, storage: false, schema: *anything}
    - {name: v1, served: true, storage: true, schema: *anything}
/api/v1/namespaces/shop:
  apiVersion: v1
  kind: Namespace
  metadata: {name: shop}
/api/v1/namespaces/shop/secrets/owner:
  apiVersion: v1
  kind: Secret
  metadata: {name: owner}
  data: {bytes: AP8=}
/apis/example.com/v1/namespaces/shop/widgets/child:
  apiVersion: example.com/v1
  kind: Widget
  metadata: {name: child}
  spec: {text: "Grüße\n\u2028世界", large: 9007199254740993, ratio: 0.5, nested: [{enabled: true}]}
/apis/example.com/v1/namespaces/shop/widgets/terminating:
  apiVersion: example.com/v1
  kind: Widget
  metadata: {name: terminating, finalizers: [example.com/keep]}
/apis/example.com/v1/namespaces/shop/gadgets/old:
  apiVersion: example.com/v1
  kind: Gadget
  metadata: {name: old}
  spec: {size: 1}
/api/v1/namespaces/shop/services/web:
  apiVersion: v1
  kind: Service
  metadata: {name: web}
  spec: {ports: [{port: 80}]}
/api/v1/namespaces/shop/pods/web:
  apiVersion: v1
  kind: Pod
  metadata: {name: web}
  spec: &pod {restartPolicy: Never, containers: [{name: main, image: "web:1"}]}
/api/v1/namespaces/shop/persistentvolumeclaims/web:
  apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: web}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
/apis/batch/v1/namespaces/shop/jobs/web:
  apiVersion: batch/v1
  kind: Job
  metadata: {name: web}
  spec: {template: {spec: *pod}}
/apis/apps/v1/namespaces/shop/deployments/web:
  apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web}
  spec:
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec:
        containers:
        - {name: main, image: "web:1", ports: [{containerPort: 80}]}
        - {name: sidecar, image: "proxy:1"}
