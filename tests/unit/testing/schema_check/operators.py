"""Build the CRD, the example and the children of the operators that `check_schema` is tested with."""

import base64
import re

import opkit

SHOPS = "shops.v1.example.com"
OWNS = ["configmaps", "secrets", "services", "persistentvolumeclaims", "deployments.apps", "jobs.batch"]

NAME = {"type": "string", "maxLength": 40, "pattern": "^[a-z][-a-z0-9]*$"}
TEXT = {"type": "string"}
FLAG = {"type": "boolean"}
IMAGE = {"type": "string", "minLength": 1}
SIZE = {"type": "string", "pattern": "^[1-9]Gi$"}


def number(lowest, highest):
    return {"type": "integer", "minimum": lowest, "maximum": highest}


def choice(*values):
    return {"type": "string", "enum": list(values)}


def fields(*required, **properties):
    return {"type": "object", "properties": properties, **({"required": list(required)} if required else {})}


def crd(spec, name=NAME, scope="Namespaced", field="spec"):
    status = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    schema = fields(field, metadata=fields(name=name), status=status, **{field: spec})
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "shops.example.com"},
        "spec": {
            "group": "example.com",
            "scope": scope,
            "names": {"plural": "shops", "singular": "shop", "kind": "Shop"},
            "versions": [{**version, "schema": {"openAPIV3Schema": schema}}],
        },
    }


def shop(**spec):
    return {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "first"}, "spec": spec}


def start(event_injector, spec, reconcile, *, finalizer=None, validate=None, options=None, **crd_options):
    """Return an injector for these handlers, with a CRD that has this schema for its spec."""
    registry = opkit.Registry()
    opkit.reconcile(SHOPS, owns=OWNS, registry=registry, **options or {})(reconcile)
    if finalizer:
        opkit.finalizer(SHOPS, registry=registry)(finalizer)
    if validate:
        opkit.validate(SHOPS, registry=registry, operations=validate[1])(validate[0])
    op = event_injector(registry)
    op.apply(crd(spec, **crd_options))
    return op


def failed_checks(op, example):
    """Return the names of the checks that fail."""
    try:
        op.check_schema(example)
    except AssertionError as error:
        print(error)
        return re.findall(r"^\d+\. .* \[(\w+)]$", str(error), re.MULTILINE)
    return []


def child(api_version, kind, name, **body):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **body}


def config_map(name, **data):
    return child("v1", "ConfigMap", name, data={key: str(value) for key, value in data.items()})


def secret(name, **data):
    return child("v1", "Secret", name, data={key: base64.b64encode(data[key].encode()).decode() for key in data})


def password_of(body):
    return base64.b64decode(body["data"]["password"]).decode()


def service(name, selector=None, port=80):
    return child("v1", "Service", name, spec={"selector": selector or {"app": name}, "ports": [{"port": port}]})


def claim(name, size):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    return child("v1", "PersistentVolumeClaim", name, spec=spec)


def template(labels, image, **spec):
    return {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": image}], **spec}}


def deployment(name, image="app:1", labels=None, **spec):
    labels = labels or {"app": name}
    spec = {"selector": {"matchLabels": labels}, "template": template(labels, image), **spec}
    return child("apps/v1", "Deployment", name, spec=spec)


def job(name, image):
    return child("batch/v1", "Job", name, spec={"template": template({}, image, restartPolicy="Never")})
