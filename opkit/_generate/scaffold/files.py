"""Derive the names of a new project's resource and operator, and substitute them in the project templates."""

import builtins
import dataclasses
import keyword
import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from opkit._core.api.names import DNS_LABEL, DOMAIN, bounded
from opkit._core.config.operator_name import dns_label
from opkit._generate import builtin_api
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.manifests.serialization import as_yaml
from opkit._registry.declarations import arguments
from opkit._registry.plan.resource_names import plural_of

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


_KIND = re.compile(r"[A-Z][A-Za-z0-9]*")
_VERSION = re.compile(r"v[0-9]{1,9}((alpha|beta)[0-9]{1,9})?")
_GROUP = bounded(rf"{DNS_LABEL}\.{DOMAIN}", 253)

# The longest DNS label, and the longest `reportingComponent` of an Event.
_MAX_NAME = 63

# A CRD's `listKind` must be a DNS label too.
_MAX_KIND = _MAX_NAME - len("List")

_MAX_CRD_NAME = 253

# A longer name would need other line breaks in the templates.
_MAX_VARIABLE = 18

# API groups reserved for Kubernetes.
_RESERVED = (".k8s.io", ".kubernetes.io")

# Linters reject the names that look like digits. `builtins` has the last four only if `site` was imported.
_RESERVED_IN_PYTHON = frozenset({*keyword.kwlist, *dir(builtins), "l", "I", "O", "exit", "quit", "help", "license"})

# Besides its own arguments, opkit gives a meaning to these parameters of a handler.
_RESERVED_PARAMETERS = arguments.names(*arguments.ArgumentGroup) | {"new", "diff", "self", "cls"}


@dataclasses.dataclass(frozen=True, slots=True)
class ResourceNames:
    """Store the API group and kind of a new project's custom resource, and derive its other names."""

    group: str
    kind: str
    operator: str
    """The operator's `settings.name`. It comes from the project, because another one may have the same kind."""
    version: str

    @classmethod
    def of(cls, project: str, group: str, kind: str | None = None, version: str = "v1") -> ResourceNames:
        """Derive the names for a project: `web-shop` gives `WebShop`. Raises `ValueError` for an invalid name."""
        kind = kind or "".join(word[:1].upper() + word[1:] for word in re.split(r"[-_. ]+", project))
        if not _KIND.fullmatch(kind):
            raise ValueError(
                f"{kind!r} is not a valid kind: pass --kind with a capital letter and then only letters and digits, "
                "such as WebShop"
            )
        if len(kind) > _MAX_KIND:
            raise ValueError(f"the kind {kind} is too long for a CRD: pass --kind with up to {_MAX_KIND} characters")
        if not _GROUP.fullmatch(group) or f".{group}".endswith(_RESERVED):
            raise ValueError(
                f"{group!r} is not a valid API group: use a domain that you own, such as shops.example.com"
            )
        if not _VERSION.fullmatch(version):
            raise ValueError(f"{version!r} is not an API version: pass --api-version such as v1, v2beta1 or v1alpha1")
        names = cls(group, kind, f"{dns_label(project)}.{group}"[:_MAX_NAME].rstrip(".-"), version)
        if len(f"{names.plural}.{group}") > _MAX_CRD_NAME:
            raise ValueError(
                f"the CRD's name {names.plural}.{group} has over {_MAX_CRD_NAME} characters: pass a shorter --group"
            )
        return names

    @property
    def singular(self) -> str:
        return self.kind.lower()

    @property
    def plural(self) -> str:
        return plural_of(self.singular)

    @property
    def installation(self) -> str:
        """Return the operator's name in the cluster. Its namespace, which adds `-system`, must be a DNS label."""
        return f"{self.singular[: _MAX_NAME - len('-operator-system')]}-operator"

    @property
    def for_kubectl(self) -> str:
        """Return the plural, with the group if kubectl and the injector would take it for a built-in resource."""
        kinds = (names for plurals in builtin_api.resources().values() for names in plurals.values())
        is_ambiguous = any(self.plural in names for names in kinds)
        return f"{self.plural}.{self.group}" if is_ambiguous else self.plural

    def variable(self, taken: Collection[str]) -> str:
        """Return the name of a variable or handler parameter that holds an object, avoiding the names in `taken`."""
        is_free = self.singular not in {*taken, *_RESERVED_IN_PYTHON, *_RESERVED_PARAMETERS}
        return self.singular if is_free and len(self.singular) <= _MAX_VARIABLE else "obj"

    def class_name(self, taken: Collection[str]) -> str:
        """Return the name of the resource's class, avoiding the names in `taken`."""
        return f"{self.kind}Object" if self.kind in {*taken, *_RESERVED_IN_PYTHON} else self.kind


def project_files(
    names: ResourceNames, *, typed: bool, namespaced: bool = True, opkit: OpkitSource | None = None
) -> dict[str, str]:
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
