"""Turn YAML and JSON documents into the Kubernetes objects that they describe."""

import json
from typing import Any

from opkit._core.api.body import Raw
from opkit._files import json_yaml, limits, reader
from opkit._files.reader import FileError
from opkit._redaction.frames import hides_variables

_SOURCE = "<manifests>"
"""The name of the text in errors."""

# The output of `kubectl get` has these. They describe the cluster that it came from, and would fail an apply.
_EXPORTED = ("uid", "resourceVersion", "managedFields")
# Some releases of Helm 4 print these before a chart from an OCI registry.
_PULL_REPORT = {"Pulled", "Digest"}


@hides_variables
def load_manifests(text: str | bytes) -> list[dict[str, Any]]:
    """
    Return the manifests in YAML or JSON text, such as the output of `helm template` or `kustomize build`.

    Values are read as kubectl reads them, and the last of two equal keys is used. Lists such as `kind: List` are
    replaced by their items, and the `uid`, `resourceVersion` and `managedFields` of an export are dropped. The
    manifests keep their order, and share no values, so each can be edited.

    Raises `ValueError` for empty text, which a failed program prints, and with which `cluster.sync` would prune all
    children. Text that has only whitespace or comments gives an empty list.

    It also raises that for invalid text, a document that is not a manifest, two manifests without `---` between them,
    or input above the limits. The message has the line, but none of the content.

    ```python
    @opkit.reconcile("addons.v1.example.com", owns=["deployments.apps", "services"])
    def reconcile(cluster):
        cluster.sync(opkit.load_manifests(Path("bundle.yaml").read_bytes()))
    ```
    """
    if not isinstance(text, str | bytes):
        raise TypeError(
            f"load_manifests() takes YAML or JSON as str or bytes, not {type(text).__name__}; "
            "for a file, pass Path(...).read_bytes(), and for a finished process its stdout"
        )
    if not text:
        raise FileError(
            f"{_SOURCE}: the text is empty; check whether the program that printed it has failed. If no manifests are "
            'intended, pass `text or "\\n"`'
        )
    data = text.encode(errors="surrogatepass") if isinstance(text, str) else text
    # A second `kind` starts another object. If it replaced the first, `sync` would prune that one.
    documents = reader.decode_documents(data, _SOURCE, allow_duplicate_keys=True, unique_keys={"kind"})
    if len(documents) == 1 and isinstance(documents[0], str) and b"\n" not in data.strip():
        raise FileError(f"{_SOURCE}:1: not a manifest; if it is the name of a file, pass Path(...).read_bytes()")
    manifests = []
    for number, document in enumerate(documents, 1):
        if document is None or (number == 1 and _is_pull_report(document)):
            continue
        try:
            manifests += objects_in(f"document {number}", document, allow_generated_name=True)
        except FileError as error:
            line = json_yaml.first_line(data, number)
            raise FileError(f"{_SOURCE}:{line}: {error}" if line else f"{_SOURCE}: {error}") from None
    return manifests


def _is_pull_report(document: Any) -> bool:
    return isinstance(document, dict) and "Pulled" in document and document.keys() <= _PULL_REPORT


def objects_in(where: str, document: Any, *, allow_generated_name: bool = False) -> list[Raw]:
    """
    Return the objects in one YAML document. Raises `FileError`.

    Errors name the document's position but never quote its content, which may be a Secret.
    """
    if not isinstance(document, dict):
        hint = ", and put several into the items of a `kind: List`" if isinstance(document, list) else ""
        raise FileError(f"{where} is not an object; write a mapping with apiVersion, kind and metadata.name{hint}")
    if str(document.get("kind")).endswith("List") and "items" in document:
        return [
            body
            for number, item in enumerate(_items(where, document), 1)
            for body in objects_in(f"{where}, item {number}", item, allow_generated_name=allow_generated_name)
        ]
    return [_object(where, document, allow_generated_name)]


def _items(where: str, document: Raw) -> list[Any]:
    """Return the items of a list, with the API version and kind that it implies."""
    items = document["items"] or []
    if not isinstance(items, list):
        raise FileError(f"{where}: items must be a list of objects")
    # In a typed list, as the API returns it, only the list has a kind.
    kind = document["kind"].removesuffix("List")
    implied = {"apiVersion": document.get("apiVersion"), "kind": kind} if kind else {}
    return [{**implied, **item} if isinstance(item, dict) and "kind" not in item else item for item in items]


def _object(where: str, document: Raw, allow_generated_name: bool) -> Raw:
    """Check one object, and return it without the metadata of an export."""
    meta = document["metadata"] if isinstance(document.get("metadata"), dict) else {}
    fields = {"apiVersion": document.get("apiVersion"), "kind": document.get("kind"), "metadata.name": meta.get("name")}
    for field, value in {**fields, "metadata.namespace": meta.get("namespace")}.items():
        if not isinstance(value, str | None):
            raise FileError(f"{where}: {field} must be a string; put it in quotes")
    if allow_generated_name and meta.get("generateName"):
        del fields["metadata.name"]
    if missing := [field for field, value in fields.items() if not value]:
        raise FileError(f"{where} has no {' or '.join(missing)}, which every object needs")
    body = {**document, "metadata": {key: value for key, value in meta.items() if key not in _EXPORTED}}
    if len(json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode(errors="replace")) > limits.OBJECT_BYTES:
        limit = f"{limits.OBJECT_BYTES / limits.MIB:g} MiB"
        raise FileError(f"{where} is larger than the limit of {limit} for one object; split it into several")
    return body
