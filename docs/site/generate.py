"""
Write the generated parts of docs/reference from the code, or with `--check`, fail if one is outdated.

Such a part stands between `<!-- generated: NAME ARGUMENTS -->` and `<!-- end generated -->`.
"""

import enum
import inspect
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import click
import reference
from signatures import declaration

import opkit
from opkit._cli import main as opkit_command
from opkit._endpoints.metrics.families import ALL
from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.declarations.signature import HandlerRole

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / "docs/reference"
ROLES = {
    "reconcile, finalizer": HandlerRole.RECONCILE,
    "on_invalid": HandlerRole.INVALID,
    "delete": HandlerRole.DELETE,
    "mapper, references": HandlerRole.SECONDARY,
    "poll": HandlerRole.POLL,
    "poll with each": HandlerRole.POLL_EACH,
    "task": HandlerRole.TASK,
    "startup, shutdown, probe": HandlerRole.ACTIVITY,
    "validate": HandlerRole.VALIDATE,
    "mutate": HandlerRole.MUTATE,
    "convert": HandlerRole.CONVERT,
}


def main() -> None:
    """Update or check the pages."""
    pages = {page: _filled(page) for page in sorted(FOLDER.rglob("*.md"))}
    outdated = [page for page, text in pages.items() if text != page.read_text()]
    if outdated and "--check" in sys.argv:
        names = ", ".join(str(page.relative_to(ROOT)) for page in outdated)
        sys.exit(f"The generated text is outdated in {names}. Run: python docs/site/generate.py")
    for page in outdated:
        page.write_text(pages[page])


def _filled(page: Path) -> str:
    def fill(block: re.Match[str]) -> str:
        name, *arguments = block[1].split()
        text = "\n\n".join(filter(None, PARTS[name](*arguments)))
        # The parts write their links from the root of the repository.
        text = re.sub(r"(?<=\]\()/([\w./-]+)", lambda link: os.path.relpath(ROOT / link[1], page.parent), text)
        return f"<!-- generated: {block[1]} -->\n\n{text}\n\n<!-- end generated -->"

    return reference.GENERATED.sub(fill, page.read_text())


def _api(section: str, level: str = "2") -> Iterator[str]:
    if section.startswith("opkit."):
        yield inspect.getdoc(sys.modules[section]) or ""
    for path in reference.paths_of(section):
        first = reference.first_path(path)
        if path == first:
            yield from _export(path, int(level))
        elif section != "enums":
            yield f"{_heading(path, int(level))}\n\nThe same as [`{first}`]({_address(first)})."


def _export(path: str, level: int) -> Iterator[str]:
    thing = reference.exports()[path]
    module, node, docstring = reference.definition(*path.rsplit(".", 1))
    source = Path(inspect.getfile(sys.modules[module])).relative_to(Path(opkit.__file__).parents[1])
    members = reference.members(thing) if inspect.isclass(thing) else {}
    yield _heading(path, level)
    if not inspect.isclass(thing) or issubclass(thing, Exception) or reference.has_public_constructor(path):
        yield f"```py\n{declaration(node)}\n```"
    yield docstring
    yield f"Source: [{source.as_posix()}](/{source.as_posix()})"
    for name, member in members.items():
        has_value = isinstance(thing, enum.EnumType)
        yield _heading(f"{path}.{name}", level + 1)
        yield f"```py\n{declaration(member.node, has_value=has_value)}\n```"
        yield member.docstring


def _heading(path: str, level: int) -> str:
    # The site has the same anchor.
    return f'<a id="{path}"></a>\n\n{"#" * level} `{path}`'


def _address(path: str) -> str:
    section = reference.section(path).removeprefix("opkit.").replace("_", "-")
    page = "settings" if section in ("settings", "enums") else f"api/{section}"
    return f"/docs/reference/{page}.md#{path}"


def _index(section: str) -> Iterator[str]:
    rows = []
    for path in reference.paths_of(section):
        summary = " ".join(reference.docstring(path).partition("\n\n")[0].split())
        rows.append((f"[`{path.rpartition('.')[2]}`]({_address(path)})", summary))
    yield _table(("name", "summary"), rows)


def _settings() -> Iterator[str]:
    for group in reference.settings_groups():
        members = reference.members(reference.exports()[group.path])
        yield f"## {group.name}" if "." in group.name else ""
        yield f'<a id="{group.path}"></a>'
        yield reference.docstring(group.path)
        for name, field in group.fields.items():
            has_value = reference.has_constant_default(field)
            yield f'<a id="{group.path}.{name}"></a>'
            yield f"{'#' * (group.name.count('.') + 2)} {group.name}.{name}"
            yield f"```py\n{declaration(members[name].node, has_value=has_value)}\n```"
            yield members[name].docstring


def _arguments() -> Iterator[str]:
    yield _table(("name", "type", "meaning"), [(f"`{a.name}`", f"`{a.type}`", a.meaning) for a in ARGUMENTS.values()])
    yield "Each kind of function can take these:"
    rows = [(f"`{name}`", *("yes" if name in role.known else "" for role in ROLES.values())) for name in ARGUMENTS]
    yield _table(("name", *ROLES), rows)


def _cli() -> Iterator[str]:
    assert isinstance(opkit_command, click.Group)
    root = click.Context(opkit_command, info_name="opkit", **opkit_command.context_settings)
    commands = {
        name: command
        for name in opkit_command.list_commands(root)
        if (command := opkit_command.get_command(root, name))
    }
    for name, command in commands.items():
        context = click.Context(command, info_name=name, parent=root)
        yield f"## opkit {name}\n\n```text\nopkit {name} {' '.join(command.collect_usage_pieces(context))}\n```"
        for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
            # click does not wrap a paragraph that starts with \b.
            is_verbatim = paragraph.startswith(("\b", " ", "Example"))
            yield "```text\n" + paragraph.lstrip("\b\n") + "\n```" if is_verbatim else _escaped(paragraph)
        options = [option for option in command.params if isinstance(option, click.Option)]
        if name == "dev":
            yield "It takes the options and variables of [`opkit run`](#opkit-run), and these:"
            options = [
                option for option in options if option.name not in {shared.name for shared in commands["run"].params}
            ]
        rows = [
            (
                f"`{record[0]}`",
                _escaped(record[1]) + "".join(f"<br>`{variable}`" for variable in _variables(name, option)),
            )
            for option in options
            if (record := option.get_help_record(context))  # a hidden option has none
        ]
        yield _table(("option", "meaning"), rows) if rows else ""


def _variables(command: str, option: click.Option) -> list[str]:
    named = [option.envvar] if isinstance(option.envvar, str) else list(option.envvar or ())
    flag = next(flag for flag in option.opts if flag.startswith("--"))
    automatic = ["OPKIT_RUN_" + flag[2:].replace("-", "_").upper()] if command == "run" else []
    return automatic + [name for name in named if not name.startswith("OPKIT_RUN_")]


def _metrics(kind: str) -> Iterator[str]:
    rows = [
        (f"`{metric.name}`", metric.kind, ", ".join(f"`{label}`" for label in metric.labels), _escaped(metric.help))
        for metric in ALL
        if metric.name.startswith("opkit_") == (kind == "opkit")
    ]
    yield _table(("metric", "type", "labels", "meaning"), rows)


def _escaped(text: str) -> str:
    """Convert a help text to Markdown. Flags become code, so that they are not broken at a hyphen."""
    replacements = {"*": r"\*", "<": "&lt;"}
    pattern = r"`[^`]*`|(?<![\w-])--[a-z][\w-]*|[*<]"
    return re.sub(pattern, lambda m: replacements.get(m[0]) or f"`{m[0].strip('`')}`", " ".join(text.split()))


def _table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    escaped = ([cell.replace("|", r"\|") for cell in row] for row in [head, ("---",) * len(head), *rows])
    return "\n".join(f"| {' | '.join(row)} |" for row in escaped)


PARTS: dict[str, Callable[..., Iterator[str]]] = {
    "api": _api,
    "index": _index,
    "arguments": _arguments,
    "settings": _settings,
    "cli": _cli,
    "metrics": _metrics,
}

if __name__ == "__main__":
    main()
