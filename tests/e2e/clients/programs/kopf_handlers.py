"""Define a plain kopf operator for `kopf run`."""

import kopf


@kopf.on.startup()
def configure(settings, **_):
    settings.posting.level = 20


@kopf.on.create("example.com", "v1", "shops")
def create(body, patch, **_):
    kopf.event(body, type="Normal", reason="Made", message="It is made.")
    patch.status["made"] = True


@kopf.on.update("example.com", "v1", "shops", field="spec.size")
def update(new, patch, **_):
    patch.status["size"] = new


@kopf.on.delete("example.com", "v1", "shops")
def delete(**_):
    """Make kopf add a finalizer."""
