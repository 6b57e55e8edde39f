"""List manual edits that collide with a synced child, for the event injector and for a real server."""

from typing import NamedTuple

POD = "/spec/template/spec"
MAIN = f"{POD}/containers/0"
REFERENCE = {"configMapKeyRef": {"name": "settings", "key": "level"}}
HTTP = {"httpGet": {"path": "/", "port": 80}}


def manifest(version, kind, **parts):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": "web"}, **parts}


def deployment(spec=None, pod=None, **container):
    pod = {"containers": [{"name": "main", "image": "app:1", **container}], **(pod or {})}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": pod}
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template, **(spec or {})}
    return manifest("apps/v1", "Deployment", spec=spec)


def service(*ports, **spec):
    return manifest("v1", "Service", spec={"selector": {"app": "web"}, "ports": list(ports), **spec})


def budget(**spec):
    return manifest("policy/v1", "PodDisruptionBudget", spec={"selector": {"matchLabels": {"app": "web"}}, **spec})


def put(path, value):
    return {"op": "replace" if path.rpartition("/")[2].isdigit() else "add", "path": path, "value": value}


def drop(path):
    return {"op": "remove", "path": path}


class Case(NamedTuple):
    """Hold a child, an edit to revert, and an unrelated edit to keep. Both edits are JSON patches."""

    child: dict
    edit: list
    unrelated: list


SIDECAR = [
    put(f"{POD}/containers/-", {"name": "proxy", "image": "proxy:1", "env": [{"name": "MODE", "value": "mesh"}]}),
    put(f"{POD}/nodeSelector", {"disk": "ssd"}),
    put("/spec/minReadySeconds", 5),
]
VARIABLES = [put(f"{MAIN}/env/-", {"name": f"EXTRA_{number}", "value": "1"}) for number in range(40)]
METRICS = [put("/spec/ports/-", {"name": "metrics", "port": 9090}), put("/spec/sessionAffinity", "ClientIP")]
LITERAL = put(f"{MAIN}/env/0", {"name": "LEVEL", "value": "debug"})
OTHER_PROBE = put(f"{MAIN}/livenessProbe", {"exec": {"command": ["true"]}})

CASES = {
    "port": Case(service({"name": "http", "port": 80}), [put("/spec/ports/0/port", 81)], METRICS),
    "unnamed port": Case(service({"port": 80}), [put("/spec/ports/0/port", 81)], METRICS[1:]),
    "protocol": Case(service({"name": "dns", "port": 53}), [put("/spec/ports/0/protocol", "UDP")], METRICS),
    "two ports": Case(
        service({"name": "http", "port": 80}, {"name": "https", "port": 443}),
        [put("/spec/ports/0/port", 81), put("/spec/ports/1/port", 444)],
        METRICS,
    ),
    "port with a node port": Case(
        service({"name": "http", "port": 80, "nodePort": 30007}, type="NodePort"),
        [put("/spec/ports/0/port", 81)],
        METRICS,
    ),
    "moved name": Case(
        service({"name": "http", "port": 80}),
        [put("/spec/ports/0/name", "web"), put("/spec/ports/-", {"name": "http", "port": 82})],
        METRICS,
    ),
    "renamed container": Case(
        deployment(ports=[{"containerPort": 80, "hostPort": 80}]), [put(f"{MAIN}/name", "renamed")], SIDECAR
    ),
    "service type": Case(
        service({"name": "http", "port": 80}, type="ClusterIP"),
        [put("/spec/type", "LoadBalancer"), put("/spec/loadBalancerSourceRanges", ["10.0.0.0/8"])],
        METRICS,
    ),
    "container port": Case(
        deployment(ports=[{"name": "http", "containerPort": 80}]), [put(f"{MAIN}/ports/0/containerPort", 81)], SIDECAR
    ),
    "value": Case(deployment(env=[{"name": "LEVEL", "valueFrom": REFERENCE}]), [LITERAL], SIDECAR + VARIABLES),
    "valueFrom": Case(
        deployment(env=[{"name": "LEVEL", "value": "info"}]),
        [put(f"{MAIN}/env/0", {"name": "LEVEL", "valueFrom": REFERENCE})],
        SIDECAR,
    ),
    "source of a variable": Case(
        deployment(env=[{"name": "LEVEL", "valueFrom": REFERENCE}]),
        [put(f"{MAIN}/env/0/valueFrom", {"secretKeyRef": {"name": "settings", "key": "level"}})],
        SIDECAR,
    ),
    "many variables": Case(
        deployment(env=[{"name": f"V{number}", "valueFrom": REFERENCE} for number in range(35)]),
        [put(f"{MAIN}/env/{number}", {"name": f"V{number}", "value": "1"}) for number in range(35)],
        SIDECAR,
    ),
    "probe": Case(
        deployment(livenessProbe=HTTP),
        [drop(f"{MAIN}/livenessProbe/httpGet"), put(f"{MAIN}/livenessProbe/tcpSocket", {"port": 80})],
        [*SIDECAR, put(f"{MAIN}/livenessProbe/initialDelaySeconds", 7)],
    ),
    "volume": Case(
        deployment(
            pod={"volumes": [{"name": "data", "configMap": {"name": "data"}}]},
            volumeMounts=[{"name": "data", "mountPath": "/data"}],
        ),
        [put(f"{POD}/volumes/0", {"name": "data", "emptyDir": {}})],
        [
            *SIDECAR,
            put(f"{POD}/volumes/-", {"name": "certs", "emptyDir": {}}),
            put(f"{MAIN}/volumeMounts/-", {"name": "certs", "mountPath": "/certs"}),
        ],
    ),
    "strategy": Case(
        deployment({"strategy": {"type": "Recreate"}}), [put("/spec/strategy/type", "RollingUpdate")], SIDECAR
    ),
    "limit": Case(
        deployment(resources={"requests": {"cpu": "2"}}),
        [put(f"{MAIN}/resources/requests/cpu", "1"), put(f"{MAIN}/resources/limits/cpu", "1")],
        [*SIDECAR, put(f"{MAIN}/resources/limits", {"memory": "1Gi"})],
    ),
    "several": Case(
        deployment(env=[{"name": "LEVEL", "valueFrom": REFERENCE}], livenessProbe=HTTP), [LITERAL, OTHER_PROBE], SIDECAR
    ),
    "budget": Case(
        budget(minAvailable=1),
        [drop("/spec/minAvailable"), put("/spec/maxUnavailable", 1)],
        [put("/spec/unhealthyPodEvictionPolicy", "AlwaysAllow")],
    ),
    "binary data": Case(
        manifest("v1", "ConfigMap", data={"a": "1"}),
        [drop("/data/a"), put("/binaryData/a", "MQ==")],
        [put("/binaryData", {"b": "Mg=="})],
    ),
}

OWNS = ["configmaps", "services.v1", "deployments.apps", "poddisruptionbudgets.policy"]


def content(body):
    """Return the parts of a stored child that an edit can change."""
    return _sorted({key: value for key, value in body.items() if key not in ("metadata", "status")})


def _sorted(value):
    """Sort all lists, because the server appends an item that an apply restores."""
    if isinstance(value, dict):
        return {key: _sorted(one) for key, one in value.items()}
    return sorted(map(_sorted, value), key=str) if isinstance(value, list) else value
