# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
---
apiVersion: v1
kind: Service
metadata:
  name: shopoperator-operator-webhook
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
spec:
  selector:
    app.kubernetes.io/name: shopoperator-operator
  ports:
  - name: webhook
    port: 443
    protocol: TCP
    targetPort: webhook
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
  replicas: 2
  revisionHistoryLimit: 3
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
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
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: operator
        image: shopoperator-operator:latest
        args:
        - run
        - /app/handlers.py
        - "--watch-namespace=shop"
        - "--leader-election=single"
        - "--lease=shopoperator-operator"
        - "--log-format=json"
        - "--liveness=http://*:8081/healthz"
        - "--metrics=*:8080"
        - "--ui=127.0.0.1:8091"
        - "--webhook=*:9443"
        - "--webhook-certs=auto"
        - "--webhook-service=shopoperator-operator-system/shopoperator-operator-webhook"
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: OPKIT_INSTALLATION
          value: shopoperator-operator.shopoperator-operator-system
        - name: CONTAINER_NAME
          value: operator
        ports:
        - name: health
          containerPort: 8081
        - name: metrics
          containerPort: 8080
        - name: webhook
          containerPort: 9443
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
          periodSeconds: 2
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
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: shopoperator-operator
