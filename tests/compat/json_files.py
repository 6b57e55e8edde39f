"""Write JSON fixtures with one Kubernetes object, queue entry or Redis command per line."""

import json


def write_json(path, value):
    path.write_text(_format(value, indent="") + "\n")


def _format(value, indent):
    if _fits_one_line(value):
        return json.dumps(value)
    inner = indent + " "
    if isinstance(value, dict):
        lines = [f"{inner}{json.dumps(key)}: {_format(item, inner)}" for key, item in value.items()]
        return "{\n" + ",\n".join(lines) + f"\n{indent}}}"
    lines = [inner + _format(item, inner) for item in value]
    return "[\n" + ",\n".join(lines) + f"\n{indent}]"


def _fits_one_line(value):
    if isinstance(value, dict):
        return "metadata" in value or not any(isinstance(item, dict | list) for item in value.values())
    return not isinstance(value, list) or not any(isinstance(item, dict | list) for item in value)
