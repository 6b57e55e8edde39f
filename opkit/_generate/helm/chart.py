"""
Assemble a chart's files, and decide which of those in its directory opkit may replace.

Each generated file has a checksum of its path and text. A file that does not match its checksum is the user's.
"""

import contextlib
import hashlib
import json
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from opkit._core.api.body import Raw
from opkit._files import reader
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.table import OPTIONS
from opkit._generate.helm import merging, values
from opkit._generate.helm.connections import KEEP
from opkit._generate.helm.templates import RulesOf, election_modes, templates
from opkit._generate.kinds import Kinds
from opkit._generate.manifests import folder, user_roles
from opkit._generate.manifests.manifests import DEFINITIONS, DISRUPTION_BUDGET, NETWORK_POLICY, USER_ROLES, WEBHOOKS
from opkit._generate.manifests.serialization import as_yaml
from opkit._generate.manifests.webhook_notes import MALFORMED
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.webhook_manifests import NAMESPACE_LABEL, installed_in
from opkit.errors import OpkitError

_METADATA, _VALUES, _SCHEMA, _TEMPLATES = "Chart.yaml", "values.yaml", "values.schema.json", "templates"

# Not the top-level crds/, which Helm never upgrades.
CRDS = f"{_TEMPLATES}/{DEFINITIONS}"

_MARK = "Made by opkit generate helm (checksum )"
_CHECKSUM = re.compile(r"(?<=Made by opkit generate helm \(checksum )\w*")
_FIXED = f"{_MARK}: change the handlers or its options, and run it again."
_EDITABLE = f"# {_MARK}, which keeps this file once you edit it.\n"

_HOLDS_OBJECTS = re.compile(r"""^kind:\s*["']?(CustomResourceDefinition|Namespace)\b""", re.MULTILINE)
_HAS_BUDGET = re.compile(r"""^kind:\s*["']?PodDisruptionBudget\b""", re.MULTILINE)
_USER_ROLE = re.compile(r"\$roleName \}\}:([-.\w]+)")

# The sections of the values, with their templates, that the user may have added to a chart which lacked them.
_OPTIONAL = {"userRoles": f"{_TEMPLATES}/{USER_ROLES}", "networkPolicy": f"{_TEMPLATES}/{NETWORK_POLICY}"}


class Chart:
    """Compare an operator's chart with the contents of its directory."""

    def __init__(self, target: Path, plan: Plan, installation: Installation, kinds: Kinds, rules_of: RulesOf) -> None:
        """Build the chart. Raises `OpkitError` if the user's values.yaml or Chart.yaml can't be read."""
        self.target = target
        self._installation = installation
        own = {name: _read_map(target / name) for name in (_METADATA, _VALUES) if self._is_users(name)}
        self._values = own.get(_VALUES)
        dependencies = list(_dependencies(own.get(_METADATA, {})))
        self._omitted = [section for section in _OPTIONAL if section in dependencies or self._is_taken(section)]
        self._unused = [option for option in OPTIONS if option.helm and option.helm.section in self._omitted]
        self.defaults = self._with_values(self._values or {})
        """The installation that the chart's default values describe."""
        self.previous_defaults: Installation | None = None
        """The same for the chart that is in the directory now, if there is one."""
        if (target / _VALUES).exists():
            self.previous_defaults = self._with_values(_read_map(target / _VALUES))
        modes = [mode.word for mode in election_modes(plan, installation)]
        schema = values.schema(modes, self._omitted, needs_election=not installation.has_only_webhooks)
        values.allow(schema, dict.fromkeys(dependencies))
        self._added_values = values.allow(schema, self._values)
        texts = {
            _METADATA: _EDITABLE + as_yaml([_metadata(installation)]),
            _VALUES: f"{_EDITABLE}\n{values.values_file(installation, self._omitted)}",
            _SCHEMA: json.dumps({"$comment": _FIXED, **schema}, indent=2) + "\n",
        }
        # The user's templates call the named ones by the chart's name, which may be the user's too.
        prefix = re.sub(r"[^\w.-]", "-", str(own.get(_METADATA, {}).get("name") or installation.name))
        for name, text in templates(prefix, plan, installation, kinds, rules_of).items():
            texts[f"{_TEMPLATES}/{name}"] = f"{{{{- /* {_FIXED} */}}}}\n{text}"
        if any(self._is_users(name) and _HAS_BUDGET.search(self._text(name)) for name in self._templates()):
            # The API server evicts no pod that has two budgets. An edited template of ours must still be reported.
            budget = f"{_TEMPLATES}/{DISRUPTION_BUDGET}"
            if not (self._is_users(budget) and _CHECKSUM.search(self._text(budget))):
                texts.pop(budget, None)
        for section in self._omitted:
            texts.pop(_OPTIONAL[section], None)
        self.files = {name: _with_checksum(name, text) for name, text in texts.items() if name not in own}
        """The text of each file to write, by its path in the chart."""

    def release_crd(self, name: str) -> None:
        """Make the generated template of a CRD the user's, instead of deleting it."""
        if (path := f"{CRDS}/{name}.yaml") in self._stale():
            self.files[path] = self._text(path).partition("\n")[2]

    def stale_files(self) -> list[Path]:
        """Return the templates that opkit has generated, but no longer does."""
        return [self.target / name for name in self._stale()]

    def users_files(self, *, edited: bool) -> list[Path]:
        """Return the files in the way that opkit did not generate, or else those that were `edited` since."""
        found = (name for name in self.files if self._is_users(name))
        return [self.target / name for name in found if bool(_CHECKSUM.search(self._text(name))) == edited]

    def generated_crds(self) -> list[Path]:
        names = (name for name in self._templates() if name.startswith(f"{CRDS}/"))
        return [self.target / name for name in names if not self._is_users(name)]

    def previous_configurations(self) -> list[Raw]:
        """Return the webhook configurations of the chart in the directory, under its default values."""
        before = self.previous_defaults or self.defaults
        installed = installed_in(before.listed_namespaces, before.namespace)
        default = {"key": NAMESPACE_LABEL, "operator": "In" if installed.op == "in" else "NotIn"}
        # Without its code, a template has the installation's requirement in each of its variants.
        variants = [
            {"key": NAMESPACE_LABEL, "operator": operator, "values": names}
            for operator, names in (("In", None), ("NotIn", None), ("NotIn", ["kube-system"]))
        ]
        with contextlib.suppress(*MALFORMED):
            text = merging.as_text(self._text(f"{_TEMPLATES}/{WEBHOOKS}"))
            configurations = list(filter(None, reader.parse_documents(text, WEBHOOKS, allow_duplicate_keys=True)))
            for webhook in (webhook for configuration in configurations for webhook in configuration["webhooks"]):
                requirements = webhook.get("namespaceSelector", {}).get("matchExpressions", [])
                if variants[0] in requirements:
                    requirements[:] = [requirement for requirement in requirements if requirement not in variants]
                    requirements.append({**default, "values": list(installed.values)})
            return configurations
        return []

    def removed_roles(self) -> Iterator[str]:
        """Yield a line if the chart in the directory has user roles that the new one lacks."""
        name = _OPTIONAL["userRoles"]
        removed = set(_USER_ROLE.findall(self._text(name))) - set(_USER_ROLE.findall(self.files.get(name, "")))
        if removed and user_roles.are_generated(self.defaults):
            yield (
                f"the chart no longer has the roles {', '.join(sorted(removed))}, so an upgrade deletes them; if that "
                "is not intended, check --own-crd"
            )

    def version_reminder(self) -> str | None:
        """Return the line to print if the chart in the directory changes, or `None` if there is none yet."""
        if not is_generated(self.target):
            return None
        return (
            f"the chart has changed, so give it a new version in {self.target / _METADATA} before you publish it; "
            "by default, Flux and chart repositories ignore a change under the same version"
        )

    def notes(self, undefined: Iterable[str]) -> Iterator[str]:
        """Yield a line about overridden options, unused values, unsafe templates, and missing `undefined` CRDs."""
        yield from self._option_notes()
        texts = {name: self._text(name) for name in self._templates() if self._is_users(name) or name in self.files}
        users = "\n".join(text for name, text in texts.items() if name not in self.files)
        # The schema accepts these keys from now on, so it no longer finds a misspelled one.
        if unused := [path for path in self._added_values if path.rpartition(".")[2] not in users]:
            yield f"no template uses {', '.join(unused)} in {self.target / _VALUES}; check the spelling"
        yield from self._crd_notes(texts, undefined)

    def _option_notes(self) -> Iterator[str]:
        """Yield a line for each option that the release or the chart's values override."""
        installation = self._installation
        if installation.is_namespace_named:
            yield f"a chart follows the namespace of its release, so pass --namespace {installation.namespace} to helm"
        for option in self._unused:
            if option.helm and installation.value(option):
                yield (
                    f"--{option.key} has no effect, because the values {option.helm.section} or the file "
                    f"{_OPTIONAL[option.helm.section]} are your own; rename or remove them, and generate again"
                )
        if self._values is not None and (ignored := list(values.ignored_options(installation, self._values))):
            yield f"{self.target / _VALUES} is kept, because you have edited it; set there: {', '.join(ignored)}"
        image = (self._values or {}).get("image")
        if isinstance(image, dict) and image.get("digest") and image.get("tag"):
            yield (
                f"image.digest in {self.target / _VALUES} keeps the same image whatever image.tag says; empty it, and "
                "to pin a tag, write its digest there, as in tag: v1@sha256:..."
            )

    def _crd_notes(self, texts: dict[str, str], undefined: Iterable[str]) -> Iterator[str]:
        """Yield a line about the CRDs that these templates lack, and for each that an uninstall would delete."""
        ((key, value),) = KEEP.items()
        crds = "".join(text for text in texts.values() if _HOLDS_OBJECTS.search(text))
        if missing := [name for name in undefined if name not in crds]:
            yield (
                f"no @opkit.resource class defines {', '.join(missing)}; apply such CRDs separately, or put them into "
                f"{self.target / CRDS} with the annotation {key}: {value}"
            )
        for name, text in texts.items():
            unsafe = "\n".join(one for one in re.split(r"^---", text, flags=re.MULTILINE) if key not in one)
            if kind := _HOLDS_OBJECTS.search(unsafe):
                yield (
                    f"`helm uninstall` would delete the {kind[1]} in {self.target / name}, and users' objects with "
                    f"it; add the annotation {key}: {value}"
                )

    def _with_values(self, found: Raw) -> Installation:
        return values.applied_to(self._installation, found).with_options(dict.fromkeys(self._unused))

    def _is_taken(self, section: str) -> bool:
        """Return whether the user had an optional section, or its template's name, before opkit did."""
        if (self.target / _OPTIONAL[section]).exists():
            return not _CHECKSUM.search(self._text(_OPTIONAL[section]))
        if section in (self._values or {}) and self._previous_sections().get(section) == {}:  # from `values.allow`
            return True
        reference = re.compile(rf'[."]{section}\b')
        return any(self._is_users(name) and reference.search(self._text(name)) for name in self._templates())

    def _previous_sections(self) -> Raw:
        """Return the schema of each top-level value of the chart in the directory."""
        with contextlib.suppress(*MALFORMED):
            return dict(json.loads(self._text(_SCHEMA))["properties"])
        return {}

    def _templates(self) -> list[str]:
        found = (path for path in (self.target / _TEMPLATES).rglob("*") if path.is_file())
        return sorted(path.relative_to(self.target).as_posix() for path in found)

    def _stale(self) -> list[str]:
        return [name for name in self._templates() if name not in self.files and not self._is_users(name)]

    def _text(self, name: str) -> str:
        return folder.read(self.target / name) or ""

    def _is_users(self, name: str) -> bool:
        """Return whether a file exists, and is not as opkit has written it."""
        text = folder.read(self.target / name)
        return text is not None and not (_CHECKSUM.search(text) and text == _with_checksum(name, text))


def is_generated(target: Path) -> bool:
    return (target / _SCHEMA).is_file() and bool(_CHECKSUM.search(folder.read(target / _SCHEMA) or ""))


def read_crd(path: Path) -> list[Any]:
    """Return the documents in a generated CRD template. Raises `FileError` if it has become invalid."""
    return reader.parse_documents(merging.as_text(reader.read_text(path)), path)


def _with_checksum(name: str, text: str) -> str:
    blank = _CHECKSUM.sub("", text, count=1)
    return _CHECKSUM.sub(hashlib.sha256(f"{name}\n{blank}".encode()).hexdigest()[:12], blank, count=1)


def _metadata(installation: Installation) -> Raw:
    name = installation.name
    return {"apiVersion": "v2", "name": name, "description": f"Installs {name}.", "version": "0.1.0"}


def _dependencies(metadata: Raw) -> Iterator[str]:
    """Yield the keys under which Helm puts the values of a chart's dependencies."""
    with contextlib.suppress(AttributeError, TypeError):  # Helm reports a malformed Chart.yaml
        for one in metadata.get("dependencies") or ():
            yield str(one.get("alias") or one.get("name"))


def _read_map(path: Path) -> Raw:
    try:
        found: Any = next(filter(None, reader.read_documents(path, allow_duplicate_keys=True)), {})
    except reader.FileError as error:
        raise OpkitError(f"{error}; correct the file, or delete it to get a new one") from error
    if not isinstance(found, dict):
        raise OpkitError(f"{path} must contain a YAML map; correct the file, or delete it to get a new one")
    return found
