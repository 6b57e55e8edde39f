"""Derive the names of a new project's resource and operator."""

import builtins
import dataclasses
import keyword
import re
from collections.abc import Collection

from opkit._core.api.names import DNS_LABEL, DOMAIN, bounded
from opkit._core.config.operator_name import dns_label
from opkit._generate import builtin_api
from opkit._registry.declarations import arguments
from opkit._registry.plan.resource_names import plural_of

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
