"""
Create a Secret with a random password for each Password, with pykube.

A parameter annotated with `pykube.HTTPClient` receives a client with the operator's credentials. The client blocks, so
the handler is a plain `def`, which runs in a thread.
"""

import base64
import logging
import secrets
import string
from typing import Any

import pykube

import opkit
from opkit import Body

ALPHABET = string.ascii_letters + string.digits


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "password.example.com"  # never change it after you deploy


# With `owns`, a deleted Secret triggers its Password, and `opkit generate` grants access to Secrets.
@opkit.reconcile("passwords.v1.example.com", owns=["secrets"])
def generate(
    password: Body,
    spec: dict[str, Any],
    name: str,
    namespace: str,
    patch: opkit.Patch,
    logger: logging.LoggerAdapter[logging.Logger],
    api: pykube.HTTPClient,
) -> None:
    length = spec.get("length", 24)
    existing = pykube.Secret.objects(api, namespace=namespace).get_or_none(name=name)
    if existing is None:
        pykube.Secret(api, secret_for(password, length)).create()
        logger.info("Generated a password of %s characters.", length)
    elif not is_owned_by(existing, password):
        raise opkit.TemporaryError(f"the Secret {name} is not this Password's; rename one, or add an owner reference")
    # An existing password is kept even if `length` changes, because it may be in use.
    patch.status["secret"] = name


def is_owned_by(secret: pykube.Secret, password: Body) -> bool:
    """Return whether a Secret belongs to a Password. It compares names, because a restore changes the UID."""
    references = secret.metadata.get("ownerReferences", [])
    owners = [(owner["apiVersion"], owner["kind"], owner["name"]) for owner in references]
    return (password["apiVersion"], password["kind"], password.name) in owners


def secret_for(password: Body, length: int) -> dict[str, Any]:
    """Return a Secret with a new password, and an owner reference so that it is deleted with the Password."""
    word = "".join(secrets.choice(ALPHABET) for _ in range(length))
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": password.name,
            "namespace": password.namespace,
            "ownerReferences": [owner_reference(password)],
        },
        "data": {"password": base64.b64encode(word.encode()).decode()},
    }


def owner_reference(owner: Body) -> dict[str, Any]:
    return {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner.name,
        "uid": owner.uid,
        "controller": True,
        "blockOwnerDeletion": True,
    }
