"""Define the record of a deployment option, and derive its flags, container arguments and setting."""

import dataclasses
import functools
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import click

from opkit._core.api.body import Raw
from opkit._core.config.settings import Settings

Decorator = Callable[[Callable[..., Any]], Callable[..., Any]]

LABEL = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
SUBDOMAIN = r"[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?"
BOOLEAN = {"type": "boolean"}
COUNT = {"type": "integer", "minimum": 0}


def matching(pattern: str) -> Raw:
    return {"type": "string", "pattern": f"^({pattern})$"}


@dataclasses.dataclass(frozen=True, slots=True)
class HelmValue:
    """Describe an entry of values.yaml. Its path is `key` or `section.key`."""

    path: str
    schema: Raw
    default: Any = None
    comment: str = ""
    variable: str | None = None
    """The template variable of a string that changes other objects if it is set. It doubles the chart's variants."""

    @property
    def section(self) -> str:
        """Return the top-level key."""
        return self.path.partition(".")[0]


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Option:
    """Describe a deployment option. `key` is its long flag without the dashes, and its key in `[tool.opkit]`."""

    key: str
    value_type: type
    """`str`, `int`, `bool`, or `list` for a repeatable string."""
    help: str
    _: dataclasses.KW_ONLY
    short: str | None = None
    parameter: str | None = None
    """The parameter's name in `generate` and `rbac-check`, and so in their variables, if it is not the key."""
    click_arguments: Mapping[str, Any] = dataclasses.field(default_factory=dict)
    check: Callable[[str], str | None] | None = None
    """A function that returns the reason why the manifests can't have a value."""
    field: str | None = None
    """The field of `Installation` with the value. Without one, read it with `Installation.value`."""
    affects_rbac: bool = False
    """Whether the operator's roles depend on it. `rbac-check` then has it, and `extraEnv` can't override it."""
    setting: str | None = None
    """The dotted path of the setting to which the same option of `opkit run` assigns its value."""
    run_help: str | None = None
    is_argument: bool = False
    """Whether the operator's container gets the value as an argument."""
    needs_election: bool = False
    """Whether that argument is omitted without leader election."""
    helm: HelmValue | None = None
    when_dropped: str | None = None
    """What follows "the operator now" in the warning that the previous manifests had the option."""

    @property
    def expression(self) -> str:
        """Return the template code for the option's Helm value, which is nil if the stored values lack its section."""
        assert self.helm is not None
        return f"($.Values.{self.helm.section}){self.helm.path.removeprefix(self.helm.section)}"

    @property
    def run_name(self) -> str:
        """Return the name under which `opkit run` receives the value."""
        return self.key.replace("-", "_")

    @property
    def name(self) -> str:
        """Return the name under which `generate` and `rbac-check` receive the value."""
        return self.parameter or self.run_name

    def flag(self, *, for_run: bool = False) -> Decorator:
        """Return the click option. Outside `opkit run`, a switch has a negation, which overrides `[tool.opkit]`."""
        flag = f"--{self.key}"
        if self.value_type is bool and not (for_run or self.short):
            flag += f"/--no-{self.key}".replace("--no-no-", "--")
        names = filter(None, (self.short, flag, self.run_name if for_run else self.name))
        by_type: dict[type, Raw] = {bool: {"is_flag": True}, list: {"multiple": True}}
        arguments = {**by_type.get(self.value_type, {"type": self.value_type}), **self.click_arguments}
        return click.option(*names, help=(for_run and self.run_help) or self.help, **arguments)

    def validate(self, value: Any) -> None:
        """Raise `UsageError` if the manifests can't have this value."""
        for item in _items(value):
            if self.check is not None and (problem := self.check(item)):
                raise click.UsageError(f"--{self.key} {item!r} {problem}")

    def arguments(self, value: Any) -> list[str]:
        return [f"--{self.key}" if item is True else f"--{self.key}={item}" for item in _items(value)]

    def parse(self, texts: list[str]) -> Any:
        """Return the value for the texts that follow `=` in this option's arguments."""
        if self.value_type is list:
            return tuple(texts)
        return (self.value_type is bool or self.value_type(texts[-1])) if texts else None

    def apply(self, settings: Settings, value: Any) -> None:
        """Assign a value to the option's setting, if it was given."""
        if self.setting is not None and _items(value):
            *groups, name = self.setting.split(".")
            setattr(functools.reduce(getattr, groups, settings), name, value)


def flags(options: Iterable[Option], *, for_run: bool = False) -> Decorator:
    """Return a decorator that adds these options to a command."""

    def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
        for option in reversed(list(options)):
            function = option.flag(for_run=for_run)(function)
        return function

    return decorate


def _items(value: Any) -> list[Any]:
    if isinstance(value, list | tuple):
        return list(value)
    return [] if value is None or value is False else [value]
