# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- operator.yaml
- rbac.yaml
- user-roles.yaml
images:
- name: shopoperator-operator
  newTag: latest
