"""Build the manifests of a Database's children."""

import hmac
import json
from typing import Any

from kubernetes import client as k8s
from models import Database

import opkit

PORT = 5432
METRICS_PORT = 9187

DATABASE = "example.com/database"  # a label of the server and its claim, with the Database's name
PART_OF = "example.com/part-of"  # a label of all Pods and Jobs, with the Database's name
IMAGE = "example.com/image"  # an annotation: the image of a claim's data, or the target of a migration
FOR_BACKUP = "example.com/for-backup"  # a label of a StatefulSet that the finalizer has created


def password_name(db: Database) -> str:
    return f"{db.name}-password"


def claim_name(db: Database) -> str:
    """Return the name under which the StatefulSet looks for its claim."""
    return f"data-{db.name}-0"


def is_claim_of(db: Database, claim: opkit.Body) -> bool:
    """Return whether a claim is meant for a Database. It has no owner reference, because it must outlive that."""
    return claim.labels.get(DATABASE) == db.name or IMAGE in claim.annotations


def password_secret(db: Database, password: str) -> k8s.V1Secret:
    """Return the Secret with the superuser's password."""
    metadata = k8s.V1ObjectMeta(name=password_name(db))
    return k8s.V1Secret(metadata=metadata, immutable=True, string_data={"password": password})


def data_claim(db: Database) -> k8s.V1PersistentVolumeClaim:
    """Return the claim of a new data volume, with the image that will initialize it."""
    metadata = k8s.V1ObjectMeta(name=claim_name(db), labels=_server_labels(db), annotations={IMAGE: db.spec.image})
    return k8s.V1PersistentVolumeClaim(metadata=metadata, spec=_claim_spec(db))


def service(db: Database) -> k8s.V1Service:
    """Return the headless Service of the server."""
    ports = [k8s.V1ServicePort(name="postgres", port=PORT)]
    if db.spec.exporterImage:
        ports.append(k8s.V1ServicePort(name="metrics", port=METRICS_PORT))
    spec = k8s.V1ServiceSpec(cluster_ip="None", selector=_server_labels(db), ports=ports)
    return k8s.V1Service(metadata=k8s.V1ObjectMeta(name=db.name, labels=_server_labels(db)), spec=spec)


def config_checksum(config: k8s.V1Secret | None, password: str) -> str:
    """Return a checksum of the configuration. Its key keeps those who can read Pods from testing guessed values."""
    data = json.dumps(config.data if config else None, sort_keys=True)
    return hmac.new(password.encode(), data.encode(), "sha256").hexdigest()


def stateful_set(db: Database, image: str, checksum: str, current: k8s.V1StatefulSet | None) -> k8s.V1StatefulSet:
    """Return the StatefulSet of the server. `current` is the stored one, if any."""
    # A new checksum replaces the Pod, which reads its environment only once.
    annotations = {"example.com/config-checksum": checksum}
    spec = _stateful_set_spec(db, [_server(db, image), *_exporters(db)], annotations)
    if current and current.spec:  # these fields are immutable
        spec.pod_management_policy = current.spec.pod_management_policy
        spec.volume_claim_templates = current.spec.volume_claim_templates
    return k8s.V1StatefulSet(metadata=k8s.V1ObjectMeta(name=db.name), spec=spec)


def backup_server(db: Database, image: str) -> k8s.V1StatefulSet:
    """Return a server for the final backup. It needs no configuration Secret, which may have been deleted too."""
    server = _server(db, image)
    for source in server.env_from or []:
        source.secret_ref = k8s.V1SecretEnvSource(name=db.spec.configSecret, optional=True)
    metadata = k8s.V1ObjectMeta(name=db.name, labels={FOR_BACKUP: "true"})
    return k8s.V1StatefulSet(metadata=metadata, spec=_stateful_set_spec(db, [server]))


def disruption_budget(db: Database) -> k8s.V1PodDisruptionBudget:
    """Return the PodDisruptionBudget that blocks evictions of the server."""
    selector = k8s.V1LabelSelector(match_labels=_server_labels(db))
    spec = k8s.V1PodDisruptionBudgetSpec(max_unavailable=0, selector=selector)
    return k8s.V1PodDisruptionBudget(metadata=k8s.V1ObjectMeta(name=db.name), spec=spec)


def service_monitor(db: Database) -> dict[str, Any]:
    """Return the ServiceMonitor that makes Prometheus scrape the exporter."""
    return {
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "ServiceMonitor",
        "metadata": {"name": db.name},
        "spec": {"selector": {"matchLabels": _server_labels(db)}, "endpoints": [{"port": "metrics"}]},
    }


def migration_job(db: Database, name: str) -> k8s.V1Job:
    """Return the Job that prepares the running server for the image in the spec."""
    container = k8s.V1Container(name="migrate", image=db.spec.image, command=db.spec.migrationCommand, env=_login(db))
    metadata = k8s.V1ObjectMeta(name=name, labels={PART_OF: db.name}, annotations={IMAGE: db.spec.image})
    # No retries: someone should look at a migration that has failed halfway.
    return k8s.V1Job(metadata=metadata, spec=k8s.V1JobSpec(template=_job_pod(db, container), backoff_limit=0))


def backup_job(db: Database, image: str) -> k8s.V1Job:
    """Return the Job that dumps all data to the backup volume."""
    name = f"{db.name[:47]}-backup-{db.uid[:8]}"
    container = k8s.V1Container(
        name="backup",
        image=image,
        command=["pg_dumpall", f"--file=/backups/{name}.sql"],
        env=_login(db),
        volume_mounts=[k8s.V1VolumeMount(name="backups", mount_path="/backups")],
    )
    claim = k8s.V1PersistentVolumeClaimVolumeSource(claim_name=db.spec.backupClaim)
    template = _job_pod(db, container, [k8s.V1Volume(name="backups", persistent_volume_claim=claim)])
    metadata = k8s.V1ObjectMeta(name=name, labels={PART_OF: db.name})
    return k8s.V1Job(metadata=metadata, spec=k8s.V1JobSpec(template=template))


def _server_labels(db: Database) -> dict[str, str]:
    """Return the labels that select the server. The Pods of Jobs lack them, so they get no connections."""
    return {DATABASE: db.name}


def _stateful_set_spec(
    db: Database, containers: list[k8s.V1Container], annotations: dict[str, str] | None = None
) -> k8s.V1StatefulSetSpec:
    metadata = k8s.V1ObjectMeta(labels=_server_labels(db) | {PART_OF: db.name}, annotations=annotations)
    pod = k8s.V1PodSpec(containers=containers, tolerations=db.spec.tolerations)
    claim = k8s.V1PersistentVolumeClaim(metadata=k8s.V1ObjectMeta(name="data"), spec=_claim_spec(db))
    return k8s.V1StatefulSetSpec(
        replicas=1,
        service_name=db.name,
        selector=k8s.V1LabelSelector(match_labels=_server_labels(db)),
        template=k8s.V1PodTemplateSpec(metadata=metadata, spec=pod),
        pod_management_policy="Parallel",  # the default never replaces a Pod that a bad setting has broken
        volume_claim_templates=[claim],
    )


def _claim_spec(db: Database) -> k8s.V1PersistentVolumeClaimSpec:
    resources = k8s.V1VolumeResourceRequirements(requests={"storage": str(db.spec.storage)})
    return k8s.V1PersistentVolumeClaimSpec(access_modes=["ReadWriteOnce"], resources=resources)


def _server(db: Database, image: str) -> k8s.V1Container:
    config = k8s.V1EnvFromSource(secret_ref=k8s.V1SecretEnvSource(name=db.spec.configSecret))
    return k8s.V1Container(
        name="postgres",
        image=image,
        ports=[k8s.V1ContainerPort(name="postgres", container_port=PORT)],
        env=[_password(db, "POSTGRES_PASSWORD"), k8s.V1EnvVar(name="PGDATA", value="/data/postgres")],
        env_from=[config] if db.spec.configSecret else None,
        resources=db.spec.resources,
        readiness_probe=k8s.V1Probe(_exec=k8s.V1ExecAction(command=["pg_isready", "--host=localhost"])),
        volume_mounts=[k8s.V1VolumeMount(name="data", mount_path="/data")],
    )


def _exporters(db: Database) -> list[k8s.V1Container]:
    if not db.spec.exporterImage:
        return []
    env = [
        k8s.V1EnvVar(name="DATA_SOURCE_URI", value=f"localhost:{PORT}/postgres?sslmode=disable"),
        k8s.V1EnvVar(name="DATA_SOURCE_USER", value="postgres"),
        _password(db, "DATA_SOURCE_PASS"),
    ]
    ports = [k8s.V1ContainerPort(name="metrics", container_port=METRICS_PORT)]
    return [k8s.V1Container(name="exporter", image=db.spec.exporterImage, env=env, ports=ports)]


def _job_pod(
    db: Database, container: k8s.V1Container, volumes: list[k8s.V1Volume] | None = None
) -> k8s.V1PodTemplateSpec:
    pod = k8s.V1PodSpec(
        restart_policy="Never", containers=[container], volumes=volumes, tolerations=db.spec.tolerations
    )
    return k8s.V1PodTemplateSpec(metadata=k8s.V1ObjectMeta(labels={PART_OF: db.name}), spec=pod)


def _login(db: Database) -> list[k8s.V1EnvVar]:
    """Return the variables with which PostgreSQL's clients connect to the server."""
    return [
        k8s.V1EnvVar(name="PGHOST", value=db.name),
        k8s.V1EnvVar(name="PGUSER", value="postgres"),
        _password(db, "PGPASSWORD"),
    ]


def _password(db: Database, variable: str) -> k8s.V1EnvVar:
    key = k8s.V1SecretKeySelector(name=password_name(db), key="password")
    return k8s.V1EnvVar(name=variable, value_from=k8s.V1EnvVarSource(secret_key_ref=key))
