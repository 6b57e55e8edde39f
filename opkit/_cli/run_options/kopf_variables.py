"""
Apply the `KOPF_RUN_*` environment variables, from which `kopf run` reads its options, to `opkit run` and `opkit dev`.

The command line and `OPKIT_RUN_*` take precedence. Other names with the prefix, such as the variables of a Service
called kopf-run, mean nothing to kopf either.
"""

import contextlib
import importlib.machinery
import importlib.util
import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import click
import msgspec
from click.core import ParameterSource

from opkit._cli.logs import LogFormat
from opkit._core.api import namespace_patterns
from opkit._endpoints.server.address import parse_address, parse_url
from opkit._logging import get_logger

logger = get_logger("opkit.run")

ELECTION = "for several replicas, use --leader-election single --lease NAME"

_PREFIX = "KOPF_RUN_"

# The options that decide one thing together, by their parameter names.
_SCOPE = ("watch_namespace", "all_namespaces")
_LEVEL = ("verbose", "debug", "quiet")
_ELECTION = ("standalone", "leader_election", "lease", "processes")

_NAMESPACES = ("NAMESPACES", "NAMESPACE")

# Kubernetes leaves `$(NAME)` in a value if it does not know that variable.
_NAMESPACE_PATTERN = re.compile(r"[][a-z0-9*?!, -]+")


class KopfVariables:
    """Put kopf's variables into the parsed options of a command, and keep what must be reported about them."""

    def __init__(self, context: click.Context) -> None:
        """Update `context.params`. Raises `UsageError` if the variables select namespaces in an invalid way."""
        self._context = context
        self._used: list[str] = []
        self._ignored: list[str] = []
        self._problems: list[str] = []
        self._scope()
        for name in _LEVEL:
            self._take(name.upper(), name, _flag, _LEVEL)
        self._take("LOG_FORMAT", "log_format", _log_format)
        self._take("LOG_PREFIX", "log_prefix", _flag)
        self._take("LOG_REFKEY", "log_refkey", str)
        self._take("LIVENESS_ENDPOINT", "liveness", _liveness, ("liveness", *self._listeners_on_liveness_port()))
        self._take("MODULES", "module", self._modules)
        self._take("STANDALONE", "standalone", _flag, _ELECTION)
        self._peering()

    def report(self, *, has_kopf_handlers: bool) -> None:
        """
        Log which variables are used and ignored. Raises `UsageError` for one that can't be honored.

        Without kopf handlers, such a variable is only a leftover, and gets a warning.
        """
        if self._problems and has_kopf_handlers:
            raise click.UsageError(self._problems[0])
        for line in (*self._problems, *self._ignored):
            logger.warning("%s.", line)
        if self._used:
            logger.info("Using kopf's environment variables: %s.", ", ".join(self._used))

    def _take(
        self, variable: str, option: str, parse: Callable[[str], Any], overridden_by: tuple[str, ...] = ()
    ) -> None:
        """Set an option from a variable, unless that option or one of `overridden_by` was given."""
        if (text := _value(variable)) and not self._is_overridden(variable, overridden_by or (option,)):
            with self._noting_problem(variable):
                self._context.params[option] = parse(text)
                self._used.append(_PREFIX + variable)

    def _is_overridden(self, variable: str, options: tuple[str, ...]) -> bool:
        for one in self._context.command.params:
            if one.name in options and self._is_given(one.name):
                self._ignored.append(f"{_PREFIX}{variable} is ignored, because {one.opts[-1]} is given")
                return True
        return False

    def _is_given(self, option: str) -> bool:
        return self._context.get_parameter_source(option) in (ParameterSource.COMMANDLINE, ParameterSource.ENVIRONMENT)

    @contextlib.contextmanager
    def _noting_problem(self, variable: str) -> Iterator[None]:
        try:
            yield
        except ValueError as error:
            self._problems.append(f"{_PREFIX}{variable} {error}")

    def _scope(self) -> None:
        # Unlike the other variables, these are never skipped: the operator would serve all namespaces.
        self._take("CLUSTERWIDE", "all_namespaces", _flag, _SCOPE)
        used = [name for name in _NAMESPACES if _value(name).strip() and not self._is_overridden(name, _SCOPE)]
        if not used:
            return
        names = " and ".join(_PREFIX + name for name in used)
        if self._context.params["all_namespaces"]:
            raise click.UsageError(f"{names} can't be combined with {_PREFIX}CLUSTERWIDE; unset one of them")
        # As in kopf, whitespace separates the values of the first variable, and the second has a single value.
        values = [*_value("NAMESPACES").split(), *filter(None, [_value("NAMESPACE").strip()])]
        if invalid := [one for one in values if not _NAMESPACE_PATTERN.fullmatch(one)]:
            raise click.UsageError(f"{names}: {invalid[0]!r} can't match any namespace; use a name such as 'shop'")
        try:
            self._context.params["watch_namespace"] = namespace_patterns.split(values)
        except ValueError as error:
            raise click.UsageError(f"{names}: {error}") from None
        self._used += [f"{_PREFIX}{name}={_value(name)}" for name in used]

    def _listeners_on_liveness_port(self) -> Iterator[str]:
        """Yield the options that listen on the port in kopf's liveness URL, and can't share it."""
        options = self._context.params
        for name in ("metrics", "ui", "trigger", "webhook"):
            with contextlib.suppress(ValueError):  # reported where the value is used
                liveness, _ = parse_url(_value("LIVENESS_ENDPOINT"), "", "")
                other = parse_address(options[name] or "", "")
                is_shared = name == "metrics" and other == liveness and not options["metrics_tls"]
                if other.port == liveness.port != 0 and not is_shared:
                    yield name

    def _modules(self, text: str) -> tuple[str, ...]:
        paths = [Path(one).absolute() for one in self._context.params["paths"]]
        # Without another source of handlers, the loader reports a missing module.
        if paths or Path("handlers.py").is_file():
            folders = [str(one) for one in (Path.cwd(), *paths, *(path.parent for path in paths))]
            for name in text.split():
                top = name.partition(".")[0]
                if not (
                    top and (importlib.machinery.PathFinder.find_spec(top, folders) or importlib.util.find_spec(top))
                ):
                    raise ValueError(f"names the module {name}, which does not exist; correct or unset the variable")
        return tuple(text.split())

    def _peering(self) -> None:
        for one in _UNSUPPORTED:
            with self._noting_problem(one.variable):
                if not (text := _value(one.variable)) or not one.is_on(text):
                    continue
                if self._context.params["standalone"] and not self._is_given("standalone"):
                    self._ignored.append(f"{_PREFIX}{one.variable} is ignored, because {_PREFIX}STANDALONE is set")
                elif not self._is_overridden(one.variable, _ELECTION):
                    raise ValueError(f"is a kopf option that opkit does not support: unset it; {one.instead}")


def _value(variable: str) -> str:
    return os.environ.get(_PREFIX + variable, "")


def _flag(text: str) -> bool:
    try:
        return bool(click.BOOL.convert(text.strip() or "false", None, None))
    except click.BadParameter:
        raise ValueError(f"must be true or false, not {text!r}") from None


def _log_format(text: str) -> str:
    if text.lower() not in (formats := [one.value for one in LogFormat]):
        raise ValueError(f"must be one of {', '.join(formats)}, not {text!r}")
    return text.lower()


def _liveness(text: str) -> str:
    try:
        parse_url(text, "", "/healthz")
    except ValueError as error:
        raise ValueError(str(error).lstrip()) from None
    return text


class _Unsupported(msgspec.Struct, frozen=True):
    """Describe a variable that configures kopf's peering, which leader election replaces."""

    variable: str
    is_on: Callable[[str], bool]
    instead: str = ELECTION


_UNSUPPORTED = (
    _Unsupported("PEERING", bool),
    _Unsupported("PEERING_NAME", bool),
    _Unsupported("PRIORITY", lambda text: text.strip() != "0"),
    _Unsupported("DEV", _flag, "to develop locally, use `opkit dev`"),
)
