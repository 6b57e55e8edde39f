apiVersion: composer.example.com/v1
kind: Definition
metadata:
  name: sites
spec:
  kind: Site
  parameters: {title: Welcome, port: 80}
  templates:
    - apiVersion: v1
      kind: ConfigMap
      metadata: {name: "${name}-page"}
      data: {index.html: "<h1>${title}</h1>"}
    - apiVersion: v1
      kind: Service
      metadata: {name: "${name}"}
      spec: {ports: [{port: "${port}"}]}
