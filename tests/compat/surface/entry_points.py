"""Describe the command line, the pytest plugin and the distribution."""

import contextlib
import copy
import functools
import importlib.metadata
import importlib.util
import inspect
import os
import re
import tempfile

import click
from click.testing import CliRunner

from tests.compat import run_module

from .python_api import resolve


def entry_point(group):
    return next(iter(importlib.metadata.entry_points(group=group, name="opkit")))


def commands(*words):
    """Describe each command with its options, as `--help` shows them."""
    text = CliRunner().invoke(entry_point("console_scripts").load(), [*words, "--help"], prog_name="opkit").stdout
    usage = text.partition("\n\n")[0].partition("[OPTIONS]")[2].split()
    text, _, below = text.partition("\nCommands:\n")
    facts = {"options": {}, "arguments": {}, "required": []}
    for position, word in enumerate(usage, 1):
        facts["arguments"][f"#{position}"] = re.findall(r"[a-z][\w-]*|\.\.\.", word)
        facts["required"] += [] if word.startswith("[") else [f"#{position}"]
    for entry in re.findall(r"^  (-.*(?:\n {3,}.*)*)", text, re.MULTILINE):
        head, rest = re.split(r"\s{2,}", entry)[0], " ".join(entry.split())
        flags = re.findall(r"(?<!\S)--?[\w-]+", head)
        value = head.rpartition(flags[-1])[2]
        option = {"takes a value": bool(value)}
        option |= {"choices": value.strip(" []").split("|")} if "|" in value else {}
        option |= {"default": found[1]} if (found := re.search(r"\[default: ([^\s;\]]+)[;\]]", rest)) else {}
        facts["options"] |= dict.fromkeys(flags, option)
        facts["required"] += flags[-1:] if "required]" in rest else []
    found = {" ".join(["opkit", *words]): facts}
    for name in re.findall(r"^  ([a-z][\w-]*)", below, re.MULTILINE):
        found |= commands(*words, name)
    return found


def with_hidden(shown, released):
    """Add the released commands, options and choices that the help omits, but that the parser accepts."""
    group, found = entry_point("console_scripts").load(), dict(shown)
    for words, old in released.items():
        if (command := group.get_command(None, words.partition(" ")[2])) is None:
            continue
        facts = found[words] = copy.deepcopy(shown[f"opkit {command.name}"])
        context = click.Context(command, **command.context_settings)
        for flag, was in old["options"].items():
            with contextlib.suppress(click.UsageError):
                # A flag leaves the other words as arguments.
                _, _, (option, *_) = command.make_parser(context).parse_args([flag, "x", "y"])
                now = facts["options"].get(flag) or facts["options"].get(option.opts[-1])
                facts["options"][flag] = now = dict(now or {"takes a value": not option.is_flag})
                for choice in was.get("choices", ()):
                    option.type.convert(choice, option, context)
                    now["choices"] = [*now["choices"], choice]
    return found


def variables(released_commands):
    """Return the environment variables of `opkit run`, and the named ones of other commands. `--help` omits most."""
    group = entry_point("console_scripts").load()
    prefix, found = group.context_settings.get("auto_envvar_prefix"), {}
    for command in {*group.list_commands(None), *(words.split()[1] for words in released_commands if " " in words)}:
        for option in group.get_command(None, command).params:
            if option.param_type_name == "option" and not option.hidden:
                names = [option.envvar] if isinstance(option.envvar, str) else list(option.envvar or ())
                names += [f"{prefix}_RUN_{option.name.upper()}"] if command == "run" else []
                found.setdefault(f"opkit {command}", []).extend(names)
    return {command: sorted(names) for command, names in sorted(found.items()) if names}


@functools.cache
def pytest_listings():
    """Return what pytest prints for `--help`, `--markers` and `--fixtures` in an empty project."""
    pytest = ["pytest", "-c", os.devnull, "-p", "opkit", "-p", "no:cacheprovider", "--color=no"]
    with tempfile.TemporaryDirectory() as folder:
        return [
            run_module(*pytest, flag, cwd=folder, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
            for flag in ("--help", "--markers", "--fixtures")
        ]


def plugin(api):
    """Describe the fixtures, options and markers of the pytest plugin."""
    usage, markers, listed = pytest_listings()
    fixtures = {}
    for module, text in re.findall(r"defined from (opkit\S*) -+\n(.*?)(?=\n-+ fixtures|\Z)", listed, re.DOTALL):
        for name, scope in re.findall(r"^(\w+)(?: \[(\w+) scope])? -- ", text, re.MULTILINE):
            returns = getattr(inspect.unwrap(resolve(f"{module}:{name}")), "__annotations__", {}).get("return")
            fixtures[name] = {"scope": scope or "function"} | api.returned(returns, module, name)
    return {
        "fixtures": fixtures,
        "options": re.findall(r"^  (--opkit[\w-]*)", usage, re.MULTILINE),
        "markers": re.findall(r"^@pytest\.mark\.(opkit\w*)", markers, re.MULTILINE),
    }


def distribution():
    metadata = entry_point("console_scripts").dist.metadata
    return {
        "name": metadata["Name"],
        "python": metadata["Requires-Python"],
        "extras": metadata.get_all("Provides-Extra"),
    }
