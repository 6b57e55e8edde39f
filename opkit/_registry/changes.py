"""Track the declarations that a registry has received since it was last compiled."""

from collections.abc import Callable

from opkit._registry.declarations.declarations import ClassDeclaration, Declaration, KopfDeclaration, Mistake


class Changes:
    """Store the declarations that take effect only when their registry is compiled, and notify listeners of them."""

    def __init__(self) -> None:
        self.uncompiled: dict[int, Declaration | Mistake] = {}
        """The declarations since the last compilation, by `id`."""
        self.listeners: list[Callable[[Changes, Declaration | Mistake], None]] = []
        self.replaces_default = False
        """Whether the registry has received the decorators without `registry=`, in place of the process-wide one."""

    def add(self, declaration: Declaration | Mistake) -> None:
        """Record a declaration. Resource classes and kopf's handlers also work without a compilation."""
        if not isinstance(declaration, ClassDeclaration | KopfDeclaration):
            self.uncompiled[id(declaration)] = declaration
            for listener in list(self.listeners):
                listener(self, declaration)
