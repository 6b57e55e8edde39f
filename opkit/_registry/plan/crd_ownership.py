"""Find the classes whose generated CRD may replace that of another project."""

from collections.abc import Iterator, Sequence

from opkit._core.api.body import Raw
from opkit._core.api.resource import ResourceSelector
from opkit._crd.objects import selector_of
from opkit._kubemodel.builtin_resources import is_builtin
from opkit._registry.declarations.declarations import ClassDeclaration
from opkit._registry.plan.crds import selects
from opkit._registry.plan.plan import Plan
from opkit.errors import Problem

_FOREIGN_FIX = "pass crd=False to @opkit.resource if another project defines the kind"

_PASSIVE_KOPF_HANDLERS = ("index", "validate", "mutate")


def classes_of(plan: Plan, crd: Raw) -> list[ClassDeclaration]:
    """Return the classes of the kind that a generated CRD or a placeholder defines."""
    return _classes_of(_selectors(plan), crd)


def _selectors(plan: Plan) -> list[tuple[ResourceSelector, ClassDeclaration]]:
    return [(selector_of(declaration.resource), declaration) for declaration in plan.classes]


def _classes_of(selectors: Sequence[tuple[ResourceSelector, ClassDeclaration]], crd: Raw) -> list[ClassDeclaration]:
    group, plural = crd["spec"]["group"], crd["spec"]["names"]["plural"]
    return [declaration for selector, declaration in selectors if selects(selector, group, plural)]


def unconfirmed_crds(plan: Plan) -> Iterator[tuple[Raw, ClassDeclaration]]:
    """Yield each generated CRD of which no class has `crd=True`, with its first class."""
    selectors = _selectors(plan)
    for crd in plan.definitions:
        classes = _classes_of(selectors, crd)
        if not any(declaration.crd for declaration in classes):
            yield crd, classes[0]


def ownership_problem(crd: Raw, declaration: ClassDeclaration, evidence: str) -> Problem:
    """Return the message that asks for `crd=`. `evidence` says why the kind may be another project's."""
    message = (
        f"{declaration.function.__name__} generates the CRD {crd['metadata']['name']}, but {evidence}. Applying it "
        f"replaces any installed CRD, which can erase stored fields; {_FOREIGN_FIX}, or crd=True if this operator does"
    )
    return Problem(declaration.place.file, declaration.place.line, message)


def rejection_hint(crd: Raw) -> str:
    """Return the fix to append to the rejection of a generated CRD, if its API group belongs to Kubernetes."""
    group = crd["spec"]["group"]
    is_reserved = f".{group}".endswith((".k8s.io", ".kubernetes.io"))
    return f"; {_FOREIGN_FIX}" if is_reserved or is_builtin(group, crd["spec"]["names"]["plural"]) else ""


def unreconciled_crds(plan: Plan) -> Iterator[Problem]:
    """Yield a problem for each unconfirmed CRD in whose API group no handler reconciles any kind."""
    groups = set(_reconciled_groups(plan))
    for crd, declaration in unconfirmed_crds(plan):
        if (group := crd["spec"]["group"]) not in groups:
            yield ownership_problem(crd, declaration, f"no handler reconciles any kind in {group}")


def _reconciled_groups(plan: Plan) -> Iterator[str]:
    hosted = [handler for handler in plan.kopf_handlers if handler.kind not in _PASSIVE_KOPF_HANDLERS]
    resources = [primary.resource for primary in plan.resources]
    resources += [handler.resource for handler in hosted if handler.resource is not None]
    yield from (resource.group for resource in resources if resource.group)
    # A decorator may omit the group.
    for crd in (*plan.definitions, *plan.placeholder_crds):
        group = crd["spec"]["group"]
        names = crd["spec"]["names"]
        spellings = (names["plural"], names["singular"], names["kind"], *names.get("shortNames", ()))
        if any(selects(resource, group, *spellings) for resource in resources):
            yield group
