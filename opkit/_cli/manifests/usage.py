"""
Usage: what handlers have asked of the API server in tests.

A file of `pytest --opkit-rbac`, as rules in the words of a Role. Gives the verbs for a resource.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

from opkit._cli.manifests.kinds import Kind
from opkit._core.files import reader
from opkit.errors import OpkitError

Used = Mapping[tuple[str, str], frozenset[str]]
"""The verbs by group and resource."""


class UnusableUsage(OpkitError):
    """The file can't be read, or is not one of `pytest --opkit-rbac`."""


class Usage:
    """What was used."""

    def __init__(self, used: Used) -> None:
        self.used = used

    @classmethod
    def read(cls, file: str) -> Usage:
        """Raises `UnusableUsage`."""
        try:
            (document,) = reader.read_documents(file)
            rules = document["rules"]
            return cls(
                {
                    (group, resource): frozenset(map(str, rule["verbs"]))
                    for rule in rules
                    for group in rule["apiGroups"]
                    for resource in rule["resources"]
                }
            )
        except OSError as error:
            raise UnusableUsage(f"{file} can't be read: {error.strerror}") from error
        except reader.FileError as error:
            raise UnusableUsage(f"{file} is no file of `pytest --opkit-rbac`: {error}") from error
        except (ValueError, TypeError, KeyError) as error:
            raise UnusableUsage(f"{file} is no file of `pytest --opkit-rbac`") from error

    def verbs(self, kind: Kind, subresource: str = "") -> frozenset[str]:
        """What was done with the objects of a kind, or with a subresource of theirs."""
        resource = f"{kind.plural}/{subresource}" if subresource else kind.plural
        return self.used.get((kind.group, resource), frozenset())


def as_file(used: Iterable[tuple[str, str, str]]) -> str:
    """Group, resource and verb of each request as the text of such a file."""
    verbs: dict[tuple[str, str], set[str]] = {}
    for group, resource, verb in used:
        verbs.setdefault((group, resource), set()).add(verb)
    rules = [
        {"apiGroups": [group], "resources": [resource], "verbs": sorted(found)}
        for (group, resource), found in sorted(verbs.items())
    ]
    return json.dumps({"rules": rules}, indent=2) + "\n"
