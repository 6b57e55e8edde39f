apiVersion: v1
kind: Namespace
metadata:
  name: shop
  labels: {example.com/public: "true"}
---
apiVersion: routing.example.org/v1
kind: Route
metadata:
  name: cart
  namespace: shop
  labels: {proxy: edge}
  annotations: {example.com/proxy-namespaces: default}
spec: {service: cart, port: 8080, timeoutSeconds: 5}
---
apiVersion: example.com/v1
kind: Proxy
metadata:
  name: edge
  namespace: default
spec:
  routeSelector:
    matchLabels: {proxy: edge}
  namespaceSelector:
    matchLabels: {example.com/public: "true"}
