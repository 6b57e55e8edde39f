"""
Read a CRD from a Helm template without Helm, if the chart's values don't affect the resource that it defines.

Conditions are taken as true. Templated labels, annotations and conversion settings are left out.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from opkit._files import reader

_VALUE = "__helm_value__"
"""The text that stands for the output of an action."""

_ACTION = re.compile(r'\{\{-?\s*(?:/\*.*?\*/|"(?P<quoted>[^"\\]*)"|`(?P<raw>[^`]*)`|(?P<code>.*?))\s*-?\}\}', re.DOTALL)
_SILENT = re.compile(r"(if|with|end)\b|\$\w+\s*:?=")
_USES_CHART = re.compile(r"\{\{[^}]*(\.(Values|Release|Chart|Capabilities|Files)\b|\b(include|template|tpl)\s)")
_KEY = re.compile(r"( *)([\w-]+):")
_MAPS = ("labels", "annotations")


def parse_documents(text: str, file: Path, first_line: int) -> list[Any]:
    """Parse YAML that may be a template. Raises `FileError` if it is invalid, or if it needs Helm."""
    if "{{" not in text:
        return reader.parse_documents(text, file, first_line=first_line)
    try:
        documents = reader.parse_documents(text, file, first_line=first_line)
    except reader.FileError:
        try:
            documents = reader.parse_documents(_without_actions(text), file, allow_duplicate_keys=True)
        except reader.FileError:
            raise _needs_helm(f"{file}:{first_line}", "its structure") from None
    for document in documents:
        if isinstance(document, dict):
            _drop_templated(document, file)
    return documents


def _without_actions(text: str) -> str:
    """Replace the actions that have output with `_VALUE`, and remove the others and the optional parts."""

    def output(action: re.Match[str]) -> str:
        if action["code"] is None:
            return action["quoted"] or action["raw"] or ""
        return "" if _SILENT.match(action["code"]) else _VALUE

    lines = []
    keys: list[tuple[int, str]] = []
    for line in _ACTION.sub(output, text).split("\n"):
        if key := _KEY.match(line):
            keys = [*(one for one in keys if one[0] < len(key[1])), (len(key[1]), key[2])]
        path = tuple(name for _, name in keys[:2])
        if path == ("spec", "conversion"):
            continue
        if path[:1] == ("metadata",) and key and key[2] in _MAPS:
            lines.append(line.replace(_VALUE, ""))
        elif not line.lstrip().startswith(_VALUE):
            lines.append(line)
        elif path[:1] != ("metadata",):
            # Such as `else`, `range` or `include`. Without it, the rest might pass for the whole CRD.
            raise reader.FileError(line)
    return "\n".join(lines)


def _drop_templated(document: dict[str, Any], file: Path) -> None:
    """Remove the optional fields that are templated. Raises `FileError` if another field is."""
    meta, spec = (part if isinstance(part := document.get(key), dict) else {} for key in ("metadata", "spec"))
    for key in _MAPS:
        if given := meta.pop(key, None):
            pairs = given.items() if isinstance(given, dict) else ()
            meta[key] = {name: value for name, value in pairs if not _is_templated(f"{name} {value}")}
    meta.pop("namespace", None)
    if _is_templated(str(spec.get("conversion"))):
        del spec["conversion"]
    # Elsewhere, braces are the CRD's own text, such as the default of a field that takes a template.
    in_chart = "templates" in file.absolute().parts
    for path, text in _strings(document, ""):
        is_name = path.startswith(("metadata.name", "spec.group", "spec.names", "spec.scope"))
        is_templated = _is_templated(text) if is_name else _VALUE in text or (in_chart and _USES_CHART.search(text))
        if is_templated and not path.endswith(".description"):
            raise _needs_helm(str(file), path.replace(_VALUE, "..."))


def _is_templated(text: str) -> bool:
    return "{{" in text or _VALUE in text


def _strings(value: Any, path: str) -> Iterator[tuple[str, str]]:
    """Yield the keys and strings in a document, each with its dotted path."""
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            below = f"{path}.{key}" if path else str(key)
            yield below, str(key)
            yield from _strings(item, below)


def _needs_helm(where: str, what: str) -> reader.FileError:
    return reader.FileError(
        f"{where}: the CRD can't be read without Helm, because {what} is templated; "
        "run `helm template CHART --include-crds > crds.yaml` and name that file"
    )
