"""Measure the CPU of returning a Pod as a model of the `kubernetes` client, and of serializing that model."""

import time
from collections.abc import Callable

import yaml

import opkit
from benchmarks.measures import Row
from opkit._crd.objects import as_json, read_object

_POD = yaml.safe_load("""
apiVersion: v1
kind: Pod
metadata:
  name: orders-0
  namespace: default
  uid: 5b0f2c4e-6c1d-4f0a-9d55-0e6f6f1c2a77
  resourceVersion: "48211"
  creationTimestamp: "2026-01-05T10:00:00Z"
  labels: {app: orders, controller-revision-hash: orders-7d9c6b5f4}
  ownerReferences:
    - {apiVersion: apps/v1, kind: StatefulSet, name: orders, uid: 0c7a1f52-31b8-4a53-8f0e-2d7d3a4b9c10}
spec:
  containers:
    - name: postgres
      image: postgres:17
      imagePullPolicy: IfNotPresent
      ports: [{name: postgres, containerPort: 5432, protocol: TCP}]
      env:
        - {name: PGDATA, value: /data/postgres}
        - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: orders-password, key: password}}}
      resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {memory: 1Gi}}
      readinessProbe: {exec: {command: [pg_isready]}, periodSeconds: 10, timeoutSeconds: 1, failureThreshold: 3}
      volumeMounts: [{name: data, mountPath: /data}]
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-orders-0}}]
  tolerations:
    - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
    - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
  nodeName: node-1
  restartPolicy: Always
  dnsPolicy: ClusterFirst
  serviceAccountName: default
  securityContext: {}
  terminationGracePeriodSeconds: 30
status:
  phase: Running
  podIP: 10.244.0.7
  startTime: "2026-01-05T10:00:00Z"
  conditions:
    - {type: PodScheduled, status: "True", lastTransitionTime: "2026-01-05T10:00:00Z"}
    - {type: Initialized, status: "True", lastTransitionTime: "2026-01-05T10:00:00Z"}
    - {type: ContainersReady, status: "True", lastTransitionTime: "2026-01-05T10:00:09Z"}
    - {type: Ready, status: "True", lastTransitionTime: "2026-01-05T10:00:09Z"}
  containerStatuses:
    - name: postgres
      image: postgres:17
      imageID: postgres@sha256:0d4f1c7b
      ready: true
      restartCount: 0
      state: {running: {startedAt: "2026-01-05T10:00:03Z"}}
""")


def add_round(row: Row, count: int) -> None:
    """Add the cost of a read and a write of a Pod: as a dict, as opkit's model, and with the client's own code."""
    from kubernetes.client import ApiClient, V1Pod

    model = read_object(V1Pod, _POD)
    with ApiClient() as client:
        steps: dict[tuple[str, str], Callable[[], object]] = {
            ("a dict", "read of a Pod"): lambda: opkit.Body.of(_POD),
            ("opkit", "read of a Pod"): lambda: read_object(V1Pod, _POD),
            ("kubernetes", "read of a Pod"): lambda: V1Pod.from_dict(_POD),
            ("a dict", "write of a Pod"): lambda: as_json(_POD),
            ("opkit", "write of a Pod"): lambda: as_json(model),
            ("kubernetes", "write of a Pod"): lambda: client.sanitize_for_serialization(model),
        }
        for (peer, quantity), step in steps.items():
            row.add(peer, quantity, "us", _cost(step, count) * 1e6)


def _cost(step: Callable[[], object], count: int) -> float:
    begin = time.process_time()
    for _ in range(count):
        step()
    return (time.process_time() - begin) / count
