# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: v1
kind: Namespace
metadata:
  name: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
spec:
  replicas: 1
  revisionHistoryLimit: 3
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: shopoperator-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shopoperator-operator
    spec:
      serviceAccountName: shopoperator-operator
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: operator
        image: shopoperator-operator:latest
        args:
        - run
        - /app/handlers.py
        - "--all-namespaces"
        - "--log-format=json"
        - "--liveness=http://0.0.0.0:8081/healthz"
        - "--metrics=0.0.0.0:8080"
        - "--page=127.0.0.1:8091"
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        ports:
        - name: health
          containerPort: 8081
        - name: metrics
          containerPort: 8080
        startupProbe:
          httpGet:
            path: /healthz
            port: health
          periodSeconds: 2
          failureThreshold: 60
        livenessProbe:
          httpGet:
            path: /healthz
            port: health
          periodSeconds: 20
          timeoutSeconds: 5
        readinessProbe:
          httpGet:
            path: /readyz
            port: health
          periodSeconds: 10
          timeoutSeconds: 5
        resources:
          requests:
            cpu: "50m"
            memory: "128Mi"
          limits:
            memory: "512Mi"
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        volumeMounts:
        - name: tmp
          mountPath: /tmp
      volumes:
      - name: tmp
        emptyDir: {}
