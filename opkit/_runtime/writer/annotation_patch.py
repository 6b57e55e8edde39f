"""Build the JSON patch for an annotation that changes together with a finalizer."""

from opkit._core.api.body import Raw, metadata


def annotating(raw: Raw, key: str, value: str | None) -> list[Raw]:
    """Return the JSON patch that sets an annotation in this version of an object, or removes it for `None`."""
    meta = metadata(raw)
    guard: Raw = {"op": "test", "path": "/metadata/resourceVersion", "value": meta.get("resourceVersion")}
    path = f"/metadata/annotations/{key.replace('/', '~1')}"
    if value is None:
        return [guard, {"op": "remove", "path": path}]
    if meta.get("annotations") is None:  # an empty one is from a cache that has left some out
        return [guard, {"op": "add", "path": "/metadata/annotations", "value": {key: value}}]
    return [guard, {"op": "add", "path": path, "value": value}]
