"""
Names: what a new resource is called, as its kind, its singular and its plural, from one name.

Pure. Never asks a server whether a name is taken.
"""

from __future__ import annotations

import dataclasses
import keyword
import re

from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.plan.resource_names import group_of, plural_of

_KIND = re.compile(r"[A-Z][A-Za-z0-9]{0,62}")
_GROUP = re.compile(r"(?=.{1,253}\Z)[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)+")

# Groups of Kubernetes itself.
_RESERVED = (".k8s.io", ".kubernetes.io")


@dataclasses.dataclass(frozen=True, slots=True)
class Names:
    """The names of one resource."""

    group: str
    kind: str

    @classmethod
    def of(cls, project: str, group: str, kind: str | None = None) -> Names:
        """Those for a project: `web-shop` is about WebShops. Raises `ValueError` for what can be none."""
        kind = kind or "".join(word[:1].upper() + word[1:] for word in re.split(r"[-_. ]+", project))
        if not _KIND.fullmatch(kind):
            raise ValueError(f"{kind!r} can't be a kind: name one with --kind, in letters and digits, as in WebShop")
        if not _GROUP.fullmatch(group) or f".{group}".endswith(_RESERVED):
            raise ValueError(f"{group!r} can't be an API group: use a domain of yours, as in shops.example.com")
        names = cls(group, kind)
        if group_of(names.plural) is not None:
            raise ValueError(f"Kubernetes has {names.plural} already: name another kind with --kind")
        if names.singular in ARGUMENTS or keyword.iskeyword(names.singular) or keyword.iskeyword(kind):
            raise ValueError(f"handlers can't call an object {names.singular!r}: name another kind with --kind")
        return names

    @property
    def singular(self) -> str:
        return self.kind.lower()

    @property
    def plural(self) -> str:
        return plural_of(self.singular)

    def put_into(self, text: str) -> str:
        """A text about shops, as one about these."""
        words = {"example.com": self.group, "shops": self.plural, "Shop": self.kind, "shop": self.singular}
        return re.sub("|".join(map(re.escape, words)), lambda found: words[found[0]], text)
