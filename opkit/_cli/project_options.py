"""Read the defaults of `opkit generate`, `check` and `rbac-check` from `[tool.opkit]` in pyproject.toml."""

import os
import re
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any
lazy import difflib

import click
from click.core import ParameterSource

from opkit._cli.output import UsageFailure
from opkit._files import reader
from opkit._generate.deployment_options.table import OPTIONS
from opkit._registry.plan.printing import short_path

# The commands share one table, so each accepts the keys of the others.
_TYPES: dict[str, type] = {
    **{option.key: option.value_type for option in OPTIONS},
    **dict.fromkeys(("build-context", "context", "kubeconfig", "observed", "opkit-source", "out"), str),
    "crds": list,
    "debug": bool,
    "module": list,
}

_EXAMPLES = {
    bool: ("true or false", "true"),
    int: ("an integer", "2"),
    list: ("a list of strings", '["..."]'),
    str: ("a string", '"..."'),
}

# As defaults, these would switch off a safety check or change the output of every run.
_PER_RUN = ("allow-breaking", "check", "force", "output")

_PATHS = ("build-context", "crds", "kubeconfig", "observed", "opkit-source", "out")


def with_project_defaults(context: click.Context, _: click.Parameter, paths: tuple[str, ...]) -> tuple[str, ...]:
    """
    Set the command's defaults from the project that has the handlers in `paths`, and return those unchanged.

    This is the callback of an eager argument, which click calls before it looks up the options' defaults.
    """
    if context.resilient_parsing:
        return paths
    for file in _candidates(paths):
        if (table := _read_table(file)) is not None:
            context.meta[__name__] = table
            context.default_map = dict(_defaults(context, file, table))
            break
    return paths


def is_from_project(parameter: str) -> bool:
    """Return whether a parameter of the current command has its value from `[tool.opkit]`."""
    return click.get_current_context().get_parameter_source(parameter) is ParameterSource.DEFAULT_MAP


def project_value(key: str) -> Any:
    """Return a value of `[tool.opkit]` for which the current command has no option, or `None`."""
    return click.get_current_context().meta.get(__name__, {}).get(key)


def _candidates(paths: Sequence[str]) -> Iterator[Path]:
    """Yield each pyproject.toml from the handlers up to their repository's root, then those of this directory."""
    handlers = Path(os.path.commonpath([os.path.abspath(path) for path in paths or (".",)]))
    for start in dict.fromkeys((handlers, Path.cwd())):
        for folder in (start, *start.parents):
            if os.path.isfile(file := folder / "pyproject.toml"):
                yield file
            if os.path.exists(folder / ".git"):
                break


def _read_table(file: Path) -> dict[str, Any] | None:
    """Return the validated `[tool.opkit]` of a file, or `None` if it has none. Raises `UsageFailure`."""
    name = short_path(str(file))
    try:
        tools = _parse(file).get("tool")
    except OSError as error:
        raise UsageFailure(f"cannot read {name}: {error.strerror}") from error
    except reader.FileError as error:
        raise UsageFailure(str(error)) from error
    except tomllib.TOMLDecodeError as error:
        raise UsageFailure(f"{name}: not TOML: {error}; correct the syntax there") from error
    table = tools.get("opkit") if isinstance(tools, dict) else None
    if table is None:
        return None
    if not isinstance(table, dict):
        raise UsageFailure(f"{name}: tool.opkit must be a table; start it with the line [tool.opkit]")
    for key, value in table.items():
        if problem := _problem(key, value):
            raise UsageFailure(f"{name}: [tool.opkit] {problem}")
    return table


def _parse(file: Path) -> dict[str, Any]:
    """Return the tables of a TOML file, or none if it is invalid and does not concern opkit."""
    try:
        return tomllib.loads(reader.read_text(file))
    except reader.FileError, tomllib.TOMLDecodeError:
        if re.search(rb"tool\W+opkit\b", reader.read_bytes(file).replace(b"\0", b"")):  # UTF-16 has NUL bytes
            raise
        return {}


def _problem(key: str, value: object) -> str | None:
    if key in _PER_RUN:
        return f"can't set {key}, which applies to one run; remove it, and pass --{key} when you need it"
    if key not in _TYPES:
        (nearest,) = difflib.get_close_matches(key.lower(), _TYPES, n=1, cutoff=0)
        return f"has the unknown key {key!r}; the nearest valid one is {nearest!r}"
    has_other_items = isinstance(value, list) and not all(isinstance(item, str) for item in value)
    if type(value) is not _TYPES[key] or has_other_items:
        expected, example = _EXAMPLES[_TYPES[key]]
        return f"{key} must be {expected}, as in {key} = {example}"
    return None


def _defaults(context: click.Context, file: Path, table: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield the name and the value of each parameter of the command that the table sets. Raises `UsageFailure`."""
    options = {flag.removeprefix("--"): option for option in context.command.params for flag in option.opts}
    for key, value in table.items():
        if (option := options.get(key)) is None:
            continue
        try:
            option.type_cast_value(context, value)  # click's own error would not name the file
        except click.BadParameter as error:
            raise UsageFailure(f"{short_path(str(file))}: [tool.opkit] {key}: {error.message}") from error
        yield str(option.name), _relative_to(file.parent, value) if key in _PATHS else value


def _relative_to(folder: Path, value: str | list[str]) -> object:
    """Resolve paths from the directory of pyproject.toml. URLs and `-` stay as they are."""
    if isinstance(value, list):
        return [_relative_to(folder, item) for item in value]
    return value if value == "-" or "://" in value else short_path(str(folder / os.path.expanduser(value)))
