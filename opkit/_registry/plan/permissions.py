"""
Permissions: what `@opkit.rbac` was given, checked.

Takes the options as the author gave them, gives a `Permission`. Raises `TypeError` or `ValueError` with one sentence.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from opkit._registry.plan.parts import Permission
from opkit._registry.plan.resource_names import group_of
from opkit._registry.plan.resources import named

_RESOURCE = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(/[a-z]+)?")
_GROUP = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
_VERB = re.compile(r"[a-z]+")

_READING = "get, list or watch"

# Words of HTTP and of people that no API server asks for. Others may be verbs of somebody's own.
_NOT_VERBS = {
    "read": _READING,
    "view": _READING,
    "post": "create",
    "add": "create",
    "put": "update",
    "replace": "update",
    "write": "create, patch or update",
    "edit": "patch or update",
    "apply": "create and patch",
    "remove": "delete",
    "all": "each verb",
}

# An object has no name yet when it is created, and a whole collection has none.
_NAMELESS = ("create", "deletecollection")


def permission(given: Mapping[str, Any]) -> Permission:
    """The permission that a declaration asks for."""
    words, group = given["resource"], given["group"]
    if len(words) == 1 and isinstance(words[0], type):
        selector = named(words)
        words, group = (selector.name,), group or selector.group
    resource = _resource(words)
    if not isinstance(group, str) or (group and not _GROUP.fullmatch(group)):
        raise TypeError(f'group must be an API group, as in "apps", or "" for the core group, not {group!r}')
    known = group_of(resource.partition("/")[0])
    if not group and known:
        raise ValueError(f'{resource} are not in the core group: add group="{known}"')
    verbs = _words(given["verbs"], "verbs")
    names = _words(given["names"], "names") if given["names"] is not None else ()
    _check_verbs(resource, verbs, names)
    namespace = given["namespace"]
    if namespace is not None and (not isinstance(namespace, str) or not _RESOURCE.fullmatch(namespace)):
        raise TypeError(f"namespace must be the name of one, not {namespace!r}")
    return Permission(resource, verbs, group, names, namespace)


def _resource(words: tuple[Any, ...]) -> str:
    if len(words) != 1 or not isinstance(words[0], str) or not _RESOURCE.fullmatch(words[0]):
        said = repr(words[0]) if len(words) == 1 else f"{len(words)} words"
        example = 'opkit.rbac("deployments", group="apps", verbs=["get"])'
        raise TypeError(f"rbac needs the plural of a resource, as in {example}, not {said}")
    return words[0]


def _check_verbs(resource: str, verbs: tuple[str, ...], names: tuple[str, ...]) -> None:
    for verb in verbs:
        if verb in _NOT_VERBS:
            raise ValueError(f"{verb!r} is no verb of Kubernetes: use {_NOT_VERBS[verb]}")
        if not _VERB.fullmatch(verb):
            raise ValueError(f"{verb!r} is no verb: name each one, as in verbs=['get', 'list']")
        if names and verb in _NAMELESS:
            raise ValueError(f"{verb} can't be limited to names: declare it for all {resource}, in an rbac of its own")


def _words(value: Any, what: str) -> tuple[str, ...]:
    """Texts in alphabetical order, each once."""
    words = [value] if isinstance(value, str) or not isinstance(value, Iterable) else list(value)
    if not words or isinstance(value, str) or not all(isinstance(word, str) and word for word in words):
        raise TypeError(f"{what} must be a list of texts, not {value!r}")
    return tuple(sorted(set(words)))
