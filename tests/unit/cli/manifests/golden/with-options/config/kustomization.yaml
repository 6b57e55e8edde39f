# Made by opkit generate: change the handlers or its options, and run it again.
# No @opkit.resource class defines these resources, so apply their CRDs separately: webapps.example.com
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- monitoring.yaml
- operator.yaml
- rbac.yaml
images:
- name: registry.example.com:5000/shop
  newTag: "1.2"
