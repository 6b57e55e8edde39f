"""Detect a retained child that Kubernetes would delete with its Namespace or CRD, because that is an ordinary child."""

from __future__ import annotations

import logging
from collections.abc import Mapping

from opkit._core.config.defaults import DefaultsInEffect
from opkit._runtime.children.decisions import ChildOptions

logger = logging.getLogger("opkit.objects")

ChildKey = tuple[tuple[str, str], str | None, str]
"""The identity of a child in all API versions: its group and plural, its namespace and its name."""

_NAMESPACES = ("", "namespaces")
_CRDS = ("apiextensions.k8s.io", "customresourcedefinitions")


def check_retention(children: Mapping[ChildKey, ChildOptions], defaults: DefaultsInEffect) -> None:
    """Raise `ValueError`, or warn with older defaults, if the children of a run contradict `opkit.retain`."""
    if (problem := _find_problem(children)) is None:
        return
    fix = "wrap that in opkit.retain too"
    if not defaults.values.allows_ineffective_retain:
        raise ValueError(f"cluster.sync(): {problem}; {fix}")
    if advice := defaults.advise_once("allows_ineffective_retain", goal="rule out this loss", option=fix):
        logger.warning("cluster.sync(): %s. %s", problem, advice)


def _find_problem(children: Mapping[ChildKey, ChildOptions]) -> str | None:
    for ((group, plural), namespace, name), options in children.items():
        if not options.is_retained:
            continue
        containers = {"Namespace": (_NAMESPACES, None, namespace or ""), "CRD": (_CRDS, None, f"{plural}.{group}")}
        for kind, key in containers.items():
            if key in children and not children[key].is_retained:
                return f"{plural}/{name} is retained, but would be deleted with its {kind} {key[2]}"
    return None
