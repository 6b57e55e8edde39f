"""
Keep an operator's CRDs and Namespace out of its kustomization, because deleting them deletes users' objects.

A kustomization that already has them keeps them: a GitOps tool would prune whatever disappears from it.
"""

import os
import re
import subprocess
from collections.abc import Collection, Iterator
from pathlib import Path

from opkit._files.generated_crds import NOT_PRUNED
from opkit._generate.helm.connections import KEEP
from opkit._generate.manifests import folder
from opkit._generate.manifests.manifests import DEFINITIONS, KUSTOMIZATION, NAMESPACE, OPERATOR, Included
from opkit._registry.plan.plan import Plan

_CRD_ENTRY = re.compile(rf"""^\s*-\s+["']?(?:\./)?({DEFINITIONS}\b[\w./-]*)""", re.MULTILINE)
_NAMESPACE_KIND = re.compile(r"""^kind:\s*["']?Namespace\b""", re.MULTILINE)


def included_in(target: Path, used: Collection[str]) -> Included:
    """Return what the manifests in `target` have included so far. The handlers need the CRDs named in `used`."""
    listed = _CRD_ENTRY.findall(previous_text(target / KUSTOMIZATION))
    removed = [path for path in folder.generated_crds(target) if path.stem not in used]
    return Included(
        crds=bool(listed),
        other_crds=tuple(name for name in listed if (target / name).is_file() and target / name not in removed),
        namespace=bool(_NAMESPACE_KIND.search(previous_text(target / OPERATOR))),
    )


def notes(target: Path, included: Included, written: Collection[str], apply: str) -> Iterator[str]:
    """
    Yield a line about the `written` files that must be applied separately, and one if deleting is unsafe.

    `apply` is the command that can install the CRDs.
    """
    separate = [NAMESPACE] if NAMESPACE in written else []
    if not included.crds and any(name.startswith(f"{DEFINITIONS}/") for name in written):
        separate.append(DEFINITIONS)
    if separate:
        command = " ".join([apply, *(f"-f {target / name}" for name in separate)])
        later = f"{apply if included.crds else 'kubectl apply'} -k {target}"
        yield f"before `{later}`, apply what must outlast the operator: {command}"
    removals = {
        "the CRDs": f"the {DEFINITIONS}/ entries from {KUSTOMIZATION}" if included.crds else None,
        "the Namespace": f"the Namespace from {OPERATOR}" if included.namespace else None,
    }
    if unsafe := {what: how for what, how in removals.items() if how}:
        yield (
            f"`kubectl delete -k {target}` would delete {' and '.join(unsafe)}, and so users' objects; to "
            "prevent that, first deploy these files, whose annotations stop Flux and Argo CD from pruning them; then "
            f"remove {' and '.join(unsafe.values())}, and generate again"
        )


def dropped_crds(target: Path) -> set[str]:
    """Return the names of the CRDs that leave the manifests in `target`, unless they are generated again."""
    listed = (target / name for name in _CRD_ENTRY.findall(previous_text(target / KUSTOMIZATION)))
    return {path.stem for path in (*folder.generated_crds(target), *(path for path in listed if not path.exists()))}


def handover_notes(plan: Plan, previous: Collection[str]) -> Iterator[str]:
    """Yield a line for each of the `previous` generated CRDs whose class now has `crd=False`."""
    annotations = " ".join(f"{key}={value}" for key, value in {**KEEP, **NOT_PRUNED}.items())
    for crd in plan.placeholder_crds:
        if (name := crd["metadata"]["name"]) in previous:
            yield (
                f"{name} has crd=False, so its CRD leaves these manifests, and Helm, Flux or Argo CD may delete it "
                "with all its objects; if you have deployed the generated CRD, reinstall the real one, and before "
                f"your next deployment, run: kubectl annotate --overwrite crd {name} {annotations}"
            )


def previous_text(path: Path) -> str:
    """Return a file's text, or else its last committed one, since a script may empty the directory first."""
    if (text := folder.read(path)) is not None:
        return text
    path = path.resolve()
    parent = next(one for one in path.parents if one.is_dir())
    command = ["git", "-C", os.fspath(parent), "show", f"HEAD:./{path.relative_to(parent).as_posix()}"]
    try:
        return subprocess.run(command, capture_output=True, encoding="utf-8", errors="replace", check=False).stdout
    except OSError:
        return ""  # git is not installed
