# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: shop-operator
  namespace: shop-operator-system
  labels:
    app.kubernetes.io/name: shop-operator
    app.kubernetes.io/managed-by: opkit
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-operator
  namespace: shop-operator-system
  labels:
    app.kubernetes.io/name: shop-operator
    app.kubernetes.io/managed-by: opkit
spec:
  replicas: 1
  revisionHistoryLimit: 3
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: shop-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop-operator
    spec:
      serviceAccountName: shop-operator
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: operator
        image: shop-operator:latest
        args:
        - run
        - /app/handlers.py
        - "--all-namespaces"
        - "--leader-election=single"
        - "--lease=shop-operator"
        - "--log-format=json"
        - "--liveness=http://*:8081/healthz"
        - "--metrics=*:8080"
        - "--ui=127.0.0.1:8091"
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
          value: shop-operator.shop-operator-system
        - name: CONTAINER_NAME
          value: operator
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
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: shop-operator
