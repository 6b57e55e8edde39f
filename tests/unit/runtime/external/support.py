"""Provide an external service, and the steps of an administrator."""

import copy

APPS = ("example.com", "v1", "apps")
KEY = "opkit/external-id"
MARK = "opkit/owns-id"


class Service:
    """Create a resource in each call. `faults` has the next errors, each with whether it follows the creation."""

    def __init__(self):
        self.tokens, self.faults, self.hidden, self.created = {}, [], False, 0

    def create(self, token):
        error, is_late = self.faults.pop(0) if self.faults else (None, True)
        if is_late:
            self.created += 1
            self.tokens[f"r{self.created}"] = token
        if error is not None:
            raise error
        return f"r{self.created}"

    def find(self, token):
        return None if self.hidden else next((key for key, one in self.tokens.items() if one == token), None)


def create(op, name="a", **spec):
    app = op.add("apps", name, spec=spec)
    op.drain()
    return app


def export(op, app, **metadata):
    body = copy.deepcopy(dict(op.get(app)))
    kept = {key: body["metadata"][key] for key in ("name", "namespace", "annotations", "finalizers")}
    body.pop("status", None)
    return body | {"metadata": kept | metadata}


def lose(op, app):
    op.modify(app, {"metadata": {"finalizers": None}})
    op.delete(app)
    op.drain()


def delete(op, app):
    op.delete(app)
    op.advance(100)
    assert not op.exists(app)


def annotate(op, app, text):
    op.modify(app, {"metadata": {"annotations": {KEY: text}}})


def warnings(op):
    return {event["reason"]: event["message"] for event in op.list("events") if event["type"] == "Warning"}


def in_old_format(manifest):
    annotations = manifest["metadata"]["annotations"]
    annotations[KEY] = " ".join(annotations[KEY].split()[:3])
    return manifest


def mark(op, app):
    op.modify(app, {"metadata": {"annotations": {MARK: op.get(app).uid}}})
