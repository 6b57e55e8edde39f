# Made by opkit generate: change the handlers or its options, and run it again.
# Not defined by a class of the handlers, so apply their definitions too: webapps.example.com
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- operator.yaml
- rbac.yaml
images:
- name: webapp-operator
  newTag: latest
