"""Describe the objects that a references function selects by their labels."""

import dataclasses

from opkit._core.api.names import dns_label_problems
from opkit._core.api.selector import AnyLabelSelector, LabelSelector
from opkit._core.safe_text import safe_repr
from opkit.errors import InvalidType, InvalidValue


@dataclasses.dataclass(frozen=True, slots=True)
class Select:
    """Store the validated arguments of `opkit.select`. Equivalent selectors compare equal."""

    selector: LabelSelector | None
    namespace: str | None
    namespace_selector: LabelSelector | None
    all_namespaces: bool


def select(
    selector: AnyLabelSelector | None,
    *,
    namespace: str | None = None,
    namespace_selector: AnyLabelSelector | None = None,
    all_namespaces: bool = False,
) -> Select:
    """
    Refer to objects by their labels. Return the result from an `@opkit.references` function, alone or among names.

    The referring object is reconciled when a match appears, changes, stops matching or is deleted, and `secondary()`
    returns the matches. They come from its own namespace, unless you pass one of the three keyword arguments. Raises
    `ValueError` or `TypeError` for a malformed argument.

    - `selector`: a string in kubectl's syntax, a map of labels, a LabelSelector map or a `V1LabelSelector`. An empty
      selector matches every object, and `None` matches none.
    - `namespace`: another namespace to select from.
    - `namespace_selector`: the labels of the namespaces to select from, in the same forms. It needs
      `@opkit.references(..., namespace_selectors=True)`.
    - `all_namespaces`: whether to select from all watched namespaces.

    ```python
    @opkit.references("configmaps", of="webapps")
    def plugins(spec):
        return opkit.select(spec.get("pluginSelector"))
    ```
    """
    if not isinstance(all_namespaces, bool):
        raise InvalidType("opkit.select(): all_namespaces must be True or False")
    if namespace not in (None, "") and (not isinstance(namespace, str) or dns_label_problems(namespace)):
        raise InvalidValue(f"opkit.select(): namespace must be the name of one namespace, not {safe_repr(namespace)}")
    if [bool(namespace), namespace_selector is not None, all_namespaces].count(True) > 1:
        raise InvalidValue("opkit.select() takes only one of namespace=, namespace_selector= and all_namespaces=")
    return Select(
        _parse(selector, "selector"),
        namespace or None,
        _parse(namespace_selector, "namespace selector"),
        all_namespaces,
    )


def _parse(selector: AnyLabelSelector | None, what: str) -> LabelSelector | None:
    try:
        return None if selector is None else LabelSelector.parse(selector, strict=True)
    except ValueError as error:
        raise InvalidValue(f"invalid {what}: {error}") from None
