"""Store an operator's decorated handlers in order, and compile them into a `Plan`."""

import contextlib
from collections.abc import Iterator

from opkit._core.config.settings import Settings
from opkit._lazy_imports import run_postponed_imports
from opkit._registry.changes import Changes
from opkit._registry.declarations.declarations import Declaration, KopfDeclaration, Mistake
from opkit._registry.declarations.from_kopf import kopf_declarations
from opkit._registry.plan.compiler import compile_plan
from opkit._registry.plan.functions import import_annotated
from opkit._registry.plan.plan import Plan


class Registry:
    """
    Collect the handlers, filters and resource classes of one operator.

    Decorators use the process-wide default registry unless you pass `registry=`.

    ```python
    registry = opkit.Registry()


    @opkit.reconcile("webapps.v1.example.com", registry=registry)
    def reconcile(spec): ...


    plan = registry.compile()
    ```
    """

    def __init__(self) -> None:
        self._declarations: list[Declaration] = []
        self._mistakes: list[Mistake] = []
        self._changes = Changes()

    @property
    def declarations(self) -> tuple[Declaration, ...]:
        """Return the recorded decorator calls, in the order in which they were made."""
        return tuple(self._declarations)

    @property
    def mistakes(self) -> tuple[Mistake, ...]:
        return tuple(self._mistakes)

    def add(self, declaration: Declaration) -> None:
        """Record a decorator call without validating it."""
        self._declarations.append(declaration)
        self._changes.add(declaration)

    def add_mistake(self, mistake: Mistake) -> None:
        """Record an invalid decorator call, to be reported at compile time."""
        self._mistakes.append(mistake)
        self._changes.add(mistake)

    def add_kopf_handlers(self) -> None:
        """
        Add the handlers that are now in kopf's default registry, so that an `Operator` with this registry hosts them.

        `opkit run` and the test tools do this themselves for the files that they load.
        """
        run_postponed_imports()
        known = {id(one.source.handler) for one in self._declarations if isinstance(one, KopfDeclaration)}
        self._declarations += [one for one in kopf_declarations() if id(one.source.handler) not in known]

    def compile(self, settings: Settings | None = None) -> Plan:
        """
        Validate the registered handlers and compile them into a `Plan`.

        Raises `RegistrationError` with all problems. The method can be called again after more handlers are registered.
        """
        run_postponed_imports()
        import_annotated(self.declarations)
        self._changes.uncompiled.clear()
        return compile_plan(self.declarations, self.mistakes, settings)

    @contextlib.contextmanager
    def as_default(self) -> Iterator[Registry]:
        """Make this the process-wide registry for a `with` block, for example while importing handlers."""
        global _default
        previous, _default = _default, self
        self._changes.replaces_default = True
        try:
            yield self
        finally:
            _default = previous

    def __repr__(self) -> str:
        return f"<Registry of {len(self._declarations)} declarations>"


_default = Registry()


def default_registry() -> Registry:
    """Return the registry that decorators use when `registry=` is omitted."""
    return _default
