"""Measure CRDs, and shorten the descriptions of `kubernetes` models until `kubectl apply` and Helm accept them."""

import json
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw

KIB = 1024

# kubectl copies the manifest into an annotation, and all annotations may have 256 KiB. The rest is for the metadata
# that tools such as kustomize add.
CLIENT_SIDE_LIMIT = 254 * KIB

# `opkit generate` adds annotations and the conversion settings afterward.
_TARGET = CLIENT_SIDE_LIMIT - 2 * KIB

# Helm keeps all CRDs of a release in one Secret of 1 MiB, where they take about 70% of their size.
_TOTAL_TARGET = 1024 * KIB

_SENTENCE_END = re.compile(r"(?<=\.)(?<!e\.g\.)(?<!i\.e\.)\s+(?=[A-Z])|\n")


def size_of(manifest: Raw) -> int:
    """Return the bytes of a manifest as Go writes it in JSON, with six for each of `<`, `>` and `&`."""
    text = json.dumps(manifest, separators=(",", ":"), ensure_ascii=False)
    return len(text.encode(errors="replace")) + 5 * sum(map(text.count, "<>&"))


def fitted(crds: Sequence[tuple[Raw, Collection[str]]]) -> list[Raw]:
    """Return an operator's CRDs, each with the descriptions that are paired with it shortened as far as needed."""
    sharers = sum(1 for _, descriptions in crds if descriptions)
    target = min(_TARGET, _TOTAL_TARGET // max(sharers, 1))
    return [_fitted_crd(crd, descriptions, target) for crd, descriptions in crds]


def _fitted_crd(crd: Raw, descriptions: Collection[str], target: int) -> Raw:
    """Return a CRD with these descriptions in full if it then fits, or else their first sentences, or else none."""
    if not descriptions or size_of(crd) <= target:
        return crd
    shortened = _reworded_crd(crd, {text: _SENTENCE_END.split(text, maxsplit=1)[0] for text in descriptions})
    return shortened if size_of(shortened) <= target else _reworded_crd(crd, dict.fromkeys(descriptions, ""))


def _reworded_crd(crd: Raw, replacements: Mapping[str, str]) -> Raw:
    versions = [
        {**version, "schema": {"openAPIV3Schema": _reworded(version["schema"]["openAPIV3Schema"], replacements)}}
        for version in crd["spec"]["versions"]
    ]
    return {**crd, "spec": {**crd["spec"], "versions": versions}}


def _reworded(schema: dict[str, Any], replacements: Mapping[str, str]) -> dict[str, Any]:
    """Return a schema with its descriptions replaced at any depth. An empty replacement removes one."""
    result = dict(schema)
    if (text := schema.get("description", "")) in replacements:
        result["description"] = replacements[text]
        if not replacements[text]:
            del result["description"]
    if "properties" in schema:
        result["properties"] = {name: _reworded(field, replacements) for name, field in schema["properties"].items()}
    for key in schema.keys() & {"items", "additionalProperties"}:
        result[key] = _reworded(schema[key], replacements)
    return result
