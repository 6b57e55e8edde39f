"""Read the project templates, and substitute the new resource's names."""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.manifests.serialization import as_yaml
from opkit._generate.scaffold.names import ResourceNames

_HERE = Path(__file__).parent

_VENDORED = "# opkit is not on PyPI. The Dockerfile and README.md install its wheel from _vendor/."

# A string, a comment or an attribute in a Python template, or else an identifier.
_TOKEN = re.compile(r'"[^"]*"|#.*|\.\w+|(?P<identifier>\w+)')

# The line length of ruff and black.
_MAX_LINE = 88

# What differs for a cluster-scoped kind, as patterns and their replacements.
_CLUSTER_SCOPED = {
    r"(@opkit\.resource\(.*)\)": r"\1, namespaced=False)",
    r'"metadata": \{("name": [\w.]+), "labels": labels\}': (
        '"metadata": {\n'
        "            \\1,\n"
        "            # The owner has no namespace, so its children must name theirs.\n"
        '            "namespace": "default",\n'
        '            "labels": labels,\n'
        "        }"
    ),
    "scope: Namespaced": "scope: Cluster",
    "  namespace: default\n": "",
    " in its namespace,": ",",
    "rolebinding shop-editors -n NAMESPACE": "clusterrolebinding shop-editors",
}


def project_files(
    names: ResourceNames, *, typed: bool, namespaced: bool = True, opkit: OpkitSource | None = None
) -> dict[str, str]:
    """Return the contents of the project's files by relative path."""
    templates = {**_read("common"), **_read("typed" if typed else "plain")}
    edits = {"- name: v1\n": f"- name: {names.version}\n", **({} if namespaced else _CLUSTER_SCOPED)}
    for pattern, replacement in edits.items():
        templates = {path: re.sub(pattern, replacement, text) for path, text in templates.items()}
    opkit = opkit or OpkitSource()
    extras = ["metrics", "models"] if typed else ["metrics"]
    words = {
        **_words(names),
        # pyproject.toml cannot refer to a relative path, and a bare name would be looked up on PyPI.
        "# <opkit dependency>": f'"{opkit.requirement(extras)}",' if opkit.url else _VENDORED,
        "<opkit requirement>": opkit.requirement(extras),
    }
    taken = _identifiers(templates) - {"shop", "Shop"}

    def filled(path: str, text: str) -> str:
        if path.endswith(".py"):
            return _filled_python(text, words, names, taken)
        return _filled_yaml(text, words) if path.endswith(".yaml") else _replaced(text, words)

    return {_replaced(path, words): filled(path, text) for path, text in templates.items()}


def _words(names: ResourceNames) -> dict[str, str]:
    """Return what replaces each `Shop` name. Of two that start alike, the longer one comes first."""
    deployments = "deployments.apps" if names.plural == "deployments" else "deployments"
    return {
        "shop-operator": names.installation,
        "<operator name>": names.operator,
        "get shops": f"get {names.for_kubectl}",
        "patch shops": f"patch {names.for_kubectl}",
        '"shops"': f'"{names.for_kubectl}"',
        "v1.example.com": f"{names.version}.{names.group}",
        "example.com/v1": f"{names.group}/{names.version}",
        "example.com": names.group,
        '"deployments"': f'"{deployments}"',
        "get deployments": f"get {deployments}",
        "shops": names.plural,
        "shop": names.singular,
        "Shop": names.kind,
    }


def _replaced(text: str, words: Mapping[str, str]) -> str:
    # In one pass, because a new name may contain an old one.
    return re.sub("|".join(map(re.escape, words)), lambda found: words[found[0]], text)


def _filled_yaml(template: str, words: Mapping[str, str]) -> str:
    """Substitute the names in a manifest, and quote those that YAML would not read as strings, such as `On`."""

    def scalar(found: re.Match[str]) -> str:
        return as_yaml([_replaced(found[0], words)]).splitlines()[0]

    return re.sub(r"(?<=: )\S*(shop|Shop|example\.com)\S*$", scalar, template, flags=re.MULTILINE)


def _filled_python(template: str, words: Mapping[str, str], names: ResourceNames, taken: set[str]) -> str:
    """Substitute the names in a module, where an identifier can't always be spelled as the kind is."""
    identifiers = {"shop": names.variable(taken), "Shop": names.class_name(taken)}
    text = _TOKEN.sub(lambda token: identifiers.get(token[0]) or _replaced(token[0], words), template)
    if identifiers["Shop"] != names.kind:
        text = re.sub(r"(@opkit\.resource\(.*)\)", rf'\1, kind="{names.kind}")', text)
    return "".join(map(_wrapped, text.splitlines(keepends=True)))


def _wrapped(line: str) -> str:
    """Break a long import or call into one line for each name or argument, as a formatter would."""
    found = re.fullmatch(r"(from \w+ import )(.*)\n|( *[^(\"#]+)\((.*)\)\n", line)
    if found is None or len(line.rstrip()) <= _MAX_LINE:
        return line
    indent = " " * (len(line) - len(line.lstrip()))
    items = "".join(f"{indent}    {item},\n" for item in (found[2] or found[4]).split(", "))
    return f"{found[1] or found[3]}(\n{items}{indent})\n"


def _identifiers(templates: Mapping[str, str]) -> set[str]:
    modules = (text for path, text in templates.items() if path.endswith(".py"))
    return {token["identifier"] for text in modules for token in _TOKEN.finditer(text) if token["identifier"]}


def _read(folder: str) -> dict[str, str]:
    return {path.relative_to(_HERE / folder).as_posix(): path.read_text("utf-8") for path in _files(_HERE / folder)}


def _files(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if path.is_dir():
            yield from _files(path) if path.name != "__pycache__" else ()
        else:
            yield path
