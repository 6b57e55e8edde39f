"""Build the manifests of a Database's children."""

import hashlib
import json
from typing import Any

from models import Database

Manifest = dict[str, Any]

PORT = 5432


def password_secret(db: Database, password: str) -> Manifest:
    """Return the Secret with the superuser's password."""
    return _manifest("v1", "Secret", f"{db.name}-password", immutable=True, stringData={"password": password})


def service(db: Database) -> Manifest:
    """Return the headless Service of the server."""
    spec = {"clusterIP": "None", "selector": _labels(db), "ports": [{"name": "postgres", "port": PORT}]}
    return _manifest("v1", "Service", db.name, spec=spec)


def stateful_set(db: Database, config: Manifest | None) -> Manifest:
    """Return the StatefulSet of the server. `config` is the referenced Secret, if any."""
    container = {
        "name": "postgres",
        "image": db.spec.image,
        "ports": [{"name": "postgres", "containerPort": PORT}],
        "env": [_password(db, "POSTGRES_PASSWORD"), {"name": "PGDATA", "value": "/data/postgres"}],
        "readinessProbe": {"exec": {"command": ["pg_isready", "--host=localhost"]}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    if db.spec.configSecret:
        container["envFrom"] = [{"secretRef": {"name": db.spec.configSecret}}]
    # A new checksum restarts the Pod, which reads its environment only once.
    checksum = hashlib.sha256(json.dumps([db.uid, (config or {}).get("data", {})], sort_keys=True).encode()).hexdigest()
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": db.spec.storage}}}
    spec = {
        "replicas": 1,
        "serviceName": db.name,
        "selector": {"matchLabels": _labels(db)},
        "template": {
            "metadata": {"labels": _labels(db), "annotations": {"example.com/config-checksum": checksum}},
            "spec": {"containers": [container]},
        },
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
    return _manifest("apps/v1", "StatefulSet", db.name, spec=spec)


def disruption_budget(db: Database) -> Manifest:
    """Return the PodDisruptionBudget that blocks evictions of the server."""
    spec = {"maxUnavailable": 0, "selector": {"matchLabels": _labels(db)}}
    return _manifest("policy/v1", "PodDisruptionBudget", db.name, spec=spec)


def backup_job(db: Database) -> Manifest:
    """Return the Job that dumps all data to the backup volume."""
    name = f"{db.name[:47]}-backup-{db.uid[:8]}"
    container = {
        "name": "backup",
        "image": db.spec.image,
        "command": ["pg_dumpall", f"--host={db.name}", "--username=postgres", f"--file=/backups/{name}.sql"],
        "env": [_password(db, "PGPASSWORD")],
        "volumeMounts": [{"name": "backups", "mountPath": "/backups"}],
    }
    volume = {"name": "backups", "persistentVolumeClaim": {"claimName": db.spec.backupClaim}}
    pod = {"restartPolicy": "Never", "containers": [container], "volumes": [volume]}
    return _manifest("batch/v1", "Job", name, spec={"template": {"spec": pod}})


def _manifest(api_version: str, kind: str, name: str, **fields: Any) -> Manifest:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def _labels(db: Database) -> dict[str, str]:
    return {"example.com/database": db.name}


def _password(db: Database, variable: str) -> Manifest:
    return {"name": variable, "valueFrom": {"secretKeyRef": {"name": f"{db.name}-password", "key": "password"}}}
