"""Derive the kind, singular and plural of a new resource from the project name."""

from __future__ import annotations

import dataclasses
import keyword
import re

from opkit._core.api.names import DNS_LABEL, DOMAIN, bounded
from opkit._core.config.operator_name import dns_label
from opkit._registry.declarations import arguments
from opkit._registry.plan.resource_names import group_of, plural_of

_KIND = re.compile(r"[A-Z][A-Za-z0-9]{0,62}")
_GROUP = bounded(rf"{DNS_LABEL}\.{DOMAIN}", 253)

# The longest `reportingComponent` of an Event.
_MAX_NAME = 63

# API groups reserved for Kubernetes.
_RESERVED = (".k8s.io", ".kubernetes.io")


@dataclasses.dataclass(frozen=True, slots=True)
class ResourceNames:
    """Store the API group and kind of a new project's custom resource, and derive its singular and plural."""

    group: str
    kind: str
    operator: str
    """The operator's `settings.name`. It comes from the project, because another one may have the same kind."""

    @classmethod
    def of(cls, project: str, group: str, kind: str | None = None) -> ResourceNames:
        """Derive the names for a project: `web-shop` gives `WebShop`. Raises `ValueError` for an invalid name."""
        kind = kind or "".join(word[:1].upper() + word[1:] for word in re.split(r"[-_. ]+", project))
        if not _KIND.fullmatch(kind):
            raise ValueError(f"{kind!r} is not a valid kind: pass --kind with letters and digits only, such as WebShop")
        if not _GROUP.fullmatch(group) or f".{group}".endswith(_RESERVED):
            raise ValueError(
                f"{group!r} is not a valid API group: use a domain that you own, such as shops.example.com"
            )
        names = cls(group, kind, f"{dns_label(project)}.{group}"[:_MAX_NAME].rstrip(".-"))
        if group_of(names.plural) is not None:
            raise ValueError(f"{names.plural} is a built-in resource: choose another kind with --kind")
        if (
            names.singular in arguments.names(*arguments.ArgumentGroup)
            or keyword.iskeyword(names.singular)
            or keyword.iskeyword(kind)
        ):
            raise ValueError(
                f"{names.singular!r} is reserved as a handler argument name: choose another kind with --kind"
            )
        return names

    @property
    def singular(self) -> str:
        return self.kind.lower()

    @property
    def plural(self) -> str:
        return plural_of(self.singular)

    def substitute(self, text: str) -> str:
        """Replace the `Shop` names in a template with these names."""
        words = {"example.com": self.group, "shops": self.plural, "Shop": self.kind, "shop": self.singular}
        words["<operator name>"] = self.operator
        return re.sub("|".join(map(re.escape, words)), lambda found: words[found[0]], text)
