"""Compare the CRD files that a command or a test was given with the operator's classes."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from opkit._core.api.body import Raw
from opkit._files.crd_files import is_complete, is_v1
from opkit._files.generated_crds import is_generated
from opkit._registry.plan.crd_ownership import classes_of, ownership_problem, unconfirmed_crds
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path
from opkit.errors import Problem, RegistrationError
lazy from opkit._generate.crds.breaking import breaking_changes


def check_supplied_crds(plan: Plan, supplied: Iterable[tuple[Path, Raw]]) -> list[Problem]:
    """
    Return a warning for each class with another kind than its CRD. Each CRD is given with its file.

    Raises `RegistrationError` for a class that needs `crd=`, because one of the CRDs contradicts it.
    """
    if not plan.classes:
        return []
    complete = [(file, crd) for file, crd in supplied if is_complete(crd)]
    if problems := list(_contradicted_classes(plan, complete)):
        raise RegistrationError(problems)
    return list(_misnamed_classes(plan, complete))


def _contradicted_classes(plan: Plan, supplied: Sequence[tuple[Path, Raw]]) -> Iterator[Problem]:
    for generated, declaration in unconfirmed_crds(plan):
        for file, crd in _with_same_name(generated, supplied):
            if not is_generated(file, crd) and (change := _first_breaking_change(plan, crd, generated)):
                evidence = f"contradicts the one in {short_path(str(file))}, which opkit did not generate ({change})"
                yield ownership_problem(generated, declaration, evidence)
                break


def _first_breaking_change(plan: Plan, supplied: Raw, generated: Raw) -> str | None:
    if not is_v1(supplied):
        return "it can't be compared, because it is not apiextensions.k8s.io/v1"
    if any(conversion.name == generated["metadata"]["name"] for conversion in plan.conversions):
        generated = {**generated, "spec": {**generated["spec"], "conversion": {"strategy": "Webhook"}}}
    try:
        return next(breaking_changes(supplied, generated), None)
    except KeyError, TypeError, AttributeError:  # no server has validated the file
        return "it can't be compared, because it is malformed"


def _misnamed_classes(plan: Plan, supplied: Sequence[tuple[Path, Raw]]) -> Iterator[Problem]:
    """Yield a warning for each class with `crd=False` whose new instances would have the wrong kind."""
    for placeholder in plan.placeholder_crds:
        for file, crd in _with_same_name(placeholder, supplied)[:1]:
            names = crd["spec"]["names"]
            kind = names.get("kind") if isinstance(names, dict) else None
            if kind not in (None, placeholder["spec"]["names"]["kind"]):
                place = classes_of(plan, placeholder)[0].place
                message = f'the CRD in {short_path(str(file))} has another kind than this class; pass kind="{kind}"'
                yield Problem(place.file, place.line, message)


def _with_same_name(wanted: Raw, supplied: Sequence[tuple[Path, Raw]]) -> list[tuple[Path, Raw]]:
    return [(file, crd) for file, crd in supplied if crd["metadata"]["name"] == wanted["metadata"]["name"]]
