"""Default and validate a whole CRD."""

import re
import urllib.parse
from collections.abc import Iterator
from typing import Any

from opkit._apiserver.crd_validation import schemas
from opkit._apiserver.errors import Cause, bad_value, duplicate, forbidden_value, required, too_many, unsupported_value
from opkit._apiserver.kinds import crds
from opkit._core.api.body import Raw
from opkit._core.api.names import dns1035_label_problems, domain_problems, kind_problem

_REVIEWS = ("v1", "v1beta1")
_APPROVAL = "api-approved.kubernetes.io"


_COLUMN_TYPES = "boolean,date,integer,number,string"
_COLUMN_FORMATS = "byte,date,date-time,double,float,int32,int64,password"
# With a status subresource, the root may use only these keywords, because the status is validated on its own.
_AT_ROOT = (
    "[Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength MinLength Pattern"
    " MaxItems MinItems UniqueItems MultipleOf Required Items Properties ExternalDocs Example XPreserveUnknownFields"
    " XValidations]"
)
_SELECTABLE_LIMIT = 8
_SELECTABLE = (
    "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed."
)


# Parts that are equal in all versions are validated once and reported at these paths.
_COMMON = {
    "schema": "spec.validation",
    "subresources": "spec.subresources",
    "additionalPrinterColumns": "spec.additionalPrinterColumns",
    "selectableFields": "spec.selectableFields",
}


def complete(body: Raw, old: Raw | None) -> None:
    """Apply a CRD's defaults and update `status.storedVersions`, in place."""
    spec = body.setdefault("spec", {})
    known = spec.setdefault("names", {})
    if known.get("kind"):
        known.setdefault("singular", known["kind"].lower())
        known.setdefault("listKind", f"{known['kind']}List")
    spec.setdefault("conversion", {"strategy": "None"})
    # kube-apiserver omits false here, so it equals an absent field.
    if not spec.get("preserveUnknownFields"):
        spec.pop("preserveUnknownFields", None)
    status = body.get("status") if old is not None else None
    status = dict(status or {"conditions": None, "acceptedNames": {"plural": "", "kind": ""}, "storedVersions": []})
    storage = [version["name"] for version in spec.get("versions") or () if version.get("storage")][:1]
    stored = status.get("storedVersions") or []
    status["storedVersions"] = [*stored, *(name for name in storage if name not in stored)]
    body["status"] = status


def causes(body: Raw, old: Raw | None) -> Iterator[Cause]:
    """Yield the validation errors of a CRD, except those of the metadata checks that apply to all kinds."""
    spec = body["spec"]
    known, plural = spec["names"], spec["names"].get("plural") or ""
    if old is None and body["metadata"].get("name") != f"{plural}.{spec.get('group') or ''}":
        yield bad_value("metadata.name", body["metadata"].get("name"), 'must be spec.names.plural+"."+spec.group')
    yield from _group_causes(spec.get("group") or "", "spec.group")
    yield from _choice_causes(spec.get("scope"), ("Cluster", "Namespaced"), "spec.scope")
    yield from _version_causes(spec.get("versions"))
    yield from _name_causes(known, "spec.names")
    if spec.get("preserveUnknownFields"):
        message = (
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"
        )
        yield bad_value("spec.preserveUnknownFields", True, message)
    yield from _conversion_causes(spec["conversion"], "spec.conversion")
    if old is not None:
        yield from _change_causes(spec, old)
    yield from _stored_version_causes(body["status"]["storedVersions"], spec.get("versions") or [])
    yield from _approval_causes(spec.get("group") or "", body["metadata"], old)


def _choice_causes(value: str | None, choices: tuple[str, ...], path: str) -> Iterator[Cause]:
    if not value:
        yield required(path)
    elif value not in choices:
        yield unsupported_value(path, value, choices)


def _approval_causes(group: str, meta: Raw, old: Raw | None) -> Iterator[Cause]:
    """Require the approval annotation for `*.k8s.io` and `*.kubernetes.io` groups."""
    given = (meta.get("annotations") or {}).get(_APPROVAL) or ""
    before = None if old is None else (old["metadata"].get("annotations") or {}).get(_APPROVAL) or ""
    if not re.fullmatch(r"(.*\.)?(k8s|kubernetes)\.io", group) or given == before or given.startswith("unapproved"):
        return
    field, start = f"metadata.annotations[{_APPROVAL}]", f'protected groups must have approval annotation "{_APPROVAL}"'
    see = ", see https://github.com/kubernetes/enhancements/pull/1111"
    if not given:
        yield required(field, start + see)
    elif not re.match(r"[a-zA-Z][a-zA-Z0-9+.-]*://[^/]", given):
        yield bad_value(field, given, f'{start} with either a URL or a reason starting with "unapproved"{see}')


def _version_causes(versions_given: list[Raw] | None) -> Iterator[Cause]:
    given = versions_given or []
    for index, version in enumerate(given):
        if (version.get("schema") or {}).get("openAPIV3Schema") is None:
            yield required(f"spec.versions[{index}].schema.openAPIV3Schema")
    yield from _each_version_causes(given)
    if len({version.get("name") for version in given}) != len(given):
        yield bad_value("spec.versions", given, "must contain unique version names")
    if sum(1 for version in given if version.get("storage")) != 1:
        yield bad_value("spec.versions", versions_given, "must have exactly one version marked as storage version")
    # kube-apiserver also validates the legacy `spec.version` field, which mirrors the first version.
    if given and (problem := ",".join(dns1035_label_problems(given[0].get("name") or ""))):
        yield bad_value("spec.version", given[0].get("name") or "", problem)


def _conversion_causes(conversion: Raw, path: str) -> Iterator[Cause]:
    strategy, webhook = conversion.get("strategy"), conversion.get("webhook")
    yield from _choice_causes(strategy, ("None", "Webhook"), f"{path}.strategy")
    if strategy != "Webhook":
        if webhook is not None:
            message = "should not be set when strategy is not set to Webhook"
            yield forbidden_value(f"{path}.webhookClientConfig", message)
            if webhook.get("conversionReviewVersions"):
                yield forbidden_value(f"{path}.conversionReviewVersions", message)
        return
    client = (webhook or {}).get("clientConfig")
    if client is None:
        yield required(f"{path}.webhookClientConfig", "required when strategy is set to Webhook")
    elif (client.get("url") is None) == (client.get("service") is None):
        yield required(f"{path}.webhookClientConfig", "exactly one of url or service is required")
    elif client.get("url") is not None:
        yield from _url_causes(client["url"], f"{path}.webhookClientConfig.url")
    reviews = (webhook or {}).get("conversionReviewVersions") or []
    if not reviews:
        yield required(f"{path}.conversionReviewVersions")
    elif not set(reviews) & set(_REVIEWS):
        yield bad_value(f"{path}.conversionReviewVersions", reviews, "must include at least one of v1, v1beta1")


def _url_causes(url: str, path: str) -> Iterator[Cause]:
    parts, form = urllib.parse.urlsplit(url), "; desired format: https://host[/path]"
    if parts.scheme != "https":
        yield bad_value(path, parts.scheme, f"'https' is the only allowed URL scheme{form}")
    if not parts.netloc:
        yield bad_value(path, "", f"host must be specified{form}")
    if "@" in parts.netloc:
        yield bad_value(path, parts.netloc.partition("@")[0], "user information is not permitted in the URL")
    if parts.fragment:
        yield bad_value(path, parts.fragment, "fragments are not permitted in the URL")
    if parts.query:
        yield bad_value(path, parts.query, "query parameters are not permitted in the URL")


def _change_causes(spec: Raw, old: Raw) -> Iterator[Cause]:
    """Reject changes to a CRD's scope, kind, group and plural."""
    before: Any = old["spec"]
    is_established = crds.has_condition(old, "Established")
    if is_established and spec.get("scope") != before.get("scope"):
        yield bad_value("spec.scope", spec.get("scope"), "field is immutable")
    if is_established and spec["names"].get("kind") != before["names"].get("kind"):
        yield bad_value("spec.names.kind", spec["names"].get("kind"), "field is immutable")
    if spec.get("group") != before.get("group"):
        yield bad_value("spec.group", spec.get("group"), "field is immutable")
    if spec["names"].get("plural") != before["names"].get("plural"):
        yield bad_value("spec.names.plural", spec["names"].get("plural"), "field is immutable")


def _stored_version_causes(stored: list[str], given: list[Raw]) -> Iterator[Cause]:
    """Reject the removal of a version that is still in `status.storedVersions`."""
    if not stored:
        yield bad_value("status.storedVersions", None, "must have at least one stored version")
        return
    for version in given:
        if version.get("storage") and version["name"] not in stored:
            yield bad_value("status.storedVersions", stored, f"must have the storage version {version['name']}")
    known = {version.get("name") for version in given}
    for index, name in enumerate(stored):
        if name not in known:
            message = (
                f"missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions"
                f" until a storage migration ensures no data remains persisted in {name} and removes {name} from"
                " status.storedVersions"
            )
            yield bad_value(f"status.storedVersions[{index}]", name, message)


def _group_causes(group: str, path: str) -> Iterator[Cause]:
    if not group:
        yield required(path)
    elif problems := domain_problems(group):
        yield bad_value(path, group, ",".join(problems))
    elif "." not in group:
        yield bad_value(path, group, "should be a domain with at least one dot")


def _name_causes(names: Raw, path: str) -> Iterator[Cause]:
    """Validate the syntax of a CRD's `spec.names`. Conflicts are detected when the CRD is established."""
    for field in ("plural", "singular", "kind", "listKind"):
        name = names.get(field) or ""
        if not name:
            yield required(f"{path}.{field}")
    for field in ("plural", "singular"):
        if (name := names.get(field) or "") and (problem := ",".join(dns1035_label_problems(name))):
            yield bad_value(f"{path}.{field}", name, problem)
    for field in ("kind", "listKind"):
        if (name := names.get(field) or "") and (problem := kind_problem(name)):
            yield bad_value(f"{path}.{field}", name, problem)
    if names.get("kind") and names["kind"] == names.get("listKind"):
        yield bad_value(f"{path}.listKind", names["listKind"], "kind and listKind may not be the same")
    for field in ("shortNames", "categories"):
        for index, name in enumerate(names.get(field) or ()):
            if problem := ",".join(dns1035_label_problems(name)):
                yield bad_value(f"{path}.{field}[{index}]", name, problem)


def _each_version_causes(versions: list[Raw]) -> Iterator[Cause]:
    common = {part for part in _COMMON if _is_common([version.get(part) for version in versions])}
    for index, version in enumerate(versions):
        path = f"spec.versions[{index}]"
        if problem := ",".join(dns1035_label_problems(version.get("name") or "")):
            yield bad_value(f"{path}.name", version.get("name") or "", problem)
        if (warning := version.get("deprecationWarning")) is not None:
            message = _warning_problem(warning, is_deprecated=bool(version.get("deprecated")))
            yield from [bad_value(f"{path}.deprecationWarning", warning, message)] if message else ()
        yield from _part_causes(version, {part: f"{path}.{part}" for part in _COMMON if part not in common})
    if versions:
        yield from _part_causes(versions[0], {part: _COMMON[part] for part in _COMMON if part in common})


def _warning_problem(warning: str, *, is_deprecated: bool) -> str:
    if not is_deprecated:
        return "can only be set for deprecated versions"
    return "must be <= 256 characters long" if len(warning) > 256 else "" if warning else "must not be an empty string"


def _is_common(parts: list[Any]) -> bool:
    return bool(parts) and bool(parts[0]) and all(part == parts[0] for part in parts)


def _part_causes(version: Raw, paths: dict[str, str]) -> Iterator[Cause]:
    """
    Validate a CRD version's schema, subresources, printer columns and selectable fields.

    Only the keys in `paths` are validated. `paths` maps each to the field path that its errors report.
    """
    schema = (version.get("schema") or {}).get("openAPIV3Schema")
    subresources = version.get("subresources") or {}
    if "schema" in paths and schema is not None:
        place = f"{paths['schema']}.openAPIV3Schema"
        if subresources.get("status") is not None:
            yield from _root_causes(schema, place)
        yield from schemas.causes(schema, place)
    if "subresources" in paths:
        yield from _scale_causes(subresources.get("scale"), f"{paths['subresources']}.scale")
    if "additionalPrinterColumns" in paths:
        for index, column in enumerate(version.get("additionalPrinterColumns") or ()):
            yield from _column_causes(column, f"{paths['additionalPrinterColumns']}[{index}]")
    if "selectableFields" in paths and schema is not None:
        yield from _selectable_causes(version.get("selectableFields") or [], schema, paths["selectableFields"])


def _root_causes(schema: Raw, path: str) -> Iterator[Cause]:
    kind = schema.get("type") or ""
    if kind and kind != "object":
        message = 'only "object" is allowed as the type at the root of the schema if the status subresource is enabled'
        yield bad_value(f"{path}.type", kind, message)
    elif any(value not in (None, "", False, [], {}) and not _is_at_root(word) for word, value in schema.items()):
        message = f"only {_AT_ROOT} fields are allowed at the root of the schema if the status subresource is enabled"
        yield bad_value(path, schema, message)


def _is_at_root(word: str) -> bool:
    name = "".join(part[0].upper() + part[1:] for part in word.replace("x-kubernetes", "x").split("-"))
    return re.search(rf"\b{name}\b", _AT_ROOT) is not None


def _scale_causes(scale: Raw | None, path: str) -> Iterator[Cause]:
    if scale is None:
        return
    for field, root in (("specReplicasPath", ".spec."), ("statusReplicasPath", ".status.")):
        value = scale.get(field) or ""
        if not value:
            yield required(f"{path}.{field}")
        else:
            yield from _path_causes(value, (root,), f"{path}.{field}", f"should be a json path under {root[:-1]}")
    if value := scale.get("labelSelectorPath"):
        message = "should be a json path under either .spec or .status"
        yield from _path_causes(value, (".spec.", ".status."), f"{path}.labelSelectorPath", message)


def _path_causes(value: str, roots: tuple[str, ...], field: str, message: str) -> Iterator[Cause]:
    if not value.startswith("."):
        yield bad_value(field, value, "must be a simple json path starting with .")
    elif not value.startswith(roots):
        yield bad_value(field, value, message)


def _column_causes(column: Raw, path: str) -> Iterator[Cause]:
    if not column.get("name"):
        yield required(f"{path}.name")
    kind, format = column.get("type") or "", column.get("format") or ""
    if kind not in _COLUMN_TYPES.split(","):
        message = f"must be one of {_COLUMN_TYPES}"
        yield bad_value(f"{path}.type", kind, message) if kind else required(f"{path}.type", message)
    if format and format not in _COLUMN_FORMATS.split(","):
        yield bad_value(f"{path}.format", format, f"must be one of {_COLUMN_FORMATS}")
    place = column.get("jsonPath") or ""
    if not place:
        yield required(f"{path}.JSONPath")
    elif not place.startswith("."):
        yield bad_value(f"{path}.JSONPath", place, "must be a simple json path starting with .")


def _selectable_causes(fields: list[Raw], schema: Raw, path: str) -> Iterator[Cause]:
    seen: list[str] = []
    for index, field in enumerate(fields):
        given, place = field.get("jsonPath") or "", f"{path}[{index}].jsonPath"
        if not given:
            yield required(place)
            continue
        found, problem = _subschema_at(schema, given)
        if problem:
            yield bad_value(place, given, f"is an invalid path: {problem}")
            continue
        if given.startswith(".metadata"):
            yield bad_value(place, given, "must not point to fields in metadata")
        if found.get("type") not in ("string", "boolean", "integer"):
            yield bad_value(place, given, _SELECTABLE)
        if given in seen:
            yield duplicate(place, given)
        else:
            seen.append(given)
    if len(seen) > _SELECTABLE_LIMIT:
        yield too_many(path, len(seen), _SELECTABLE_LIMIT)


def _subschema_at(schema: Raw, path: str) -> tuple[Any, str]:
    """Return the subschema at a JSON path and an empty string, or `None` and an error message."""
    if not path.startswith("."):
        return None, f"expected [ or . but got: {path.partition('.')[0]}"
    if "[" in path:
        return None, "array notation is not allowed"
    place: Any = schema
    for name in path[1:].split("."):
        known = place.get("properties")
        place = known.get(name) if known else place.get("additionalProperties")
        if not isinstance(place, dict):
            return None, "does not refer to a valid field"
    return place, ""
