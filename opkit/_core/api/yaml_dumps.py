"""Make PyYAML dump opkit's subclasses of `dict` and `str` as plain values. It looks up the exact type."""

import functools
from typing import Any, Self

lazy from yaml.representer import SafeRepresenter


class DumpableDict(dict[str, Any]):
    """Serve as the base class of the dicts that handlers receive, which PyYAML dumps as plain maps."""

    __slots__ = ()

    def __new__(cls, /, *args: Any, **kwargs: Any) -> Self:
        dump_plainly(cls)  # not when the class is defined, because `import opkit` must not load PyYAML
        return super().__new__(cls)


@functools.cache
def dump_plainly(cls: type[dict[str, Any] | str]) -> None:
    """Register a class with every dumper that has no representer for it."""
    # A dumper that has added a representer has its own copy of the table.
    dumpers = [SafeRepresenter]
    while dumpers:
        dumper = dumpers.pop()
        dumper.yaml_representers.setdefault(cls, _represent)
        dumpers += dumper.__subclasses__()


def _represent(dumper: Any, value: dict[str, Any] | str) -> Any:
    return dumper.represent_data(str(value) if isinstance(value, str) else dict(value.items()))
