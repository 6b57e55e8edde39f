"""Read and write the file in which `pytest --opkit-rbac` records API requests as RBAC rules."""

import fnmatch
import json
from collections.abc import Iterable, Mapping
from pathlib import Path

from opkit._files import reader
from opkit._generate.kinds import RbacKind
from opkit.errors import OpkitError

Used = Mapping[tuple[str, str], frozenset[str]]
"""The RBAC verbs that tests used, by (API group, resource)."""


class UnusableUsage(OpkitError):
    """Report a file that is unreadable or was not written by `pytest --opkit-rbac`."""


class Usage:
    """Store the RBAC verbs that an operator's tests used on each resource."""

    def __init__(self, used: Used) -> None:
        self.used = used

    @classmethod
    def read(cls, file: str) -> Usage:
        """Read the API requests that `pytest --opkit-rbac` recorded. Raises `UnusableUsage`."""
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
            raise UnusableUsage(f"cannot read {file}: {error.strerror}") from error
        except reader.FileError as error:
            raise UnusableUsage(f"{file} was not written by `pytest --opkit-rbac`: {error}") from error
        except (ValueError, TypeError, KeyError) as error:
            raise UnusableUsage(f"{file} was not written by `pytest --opkit-rbac`") from error

    def verbs(self, kind: RbacKind, subresource: str = "") -> frozenset[str]:
        resource = f"{kind.plural}/{subresource}" if subresource else kind.plural
        keys = [key for key in self.covered(kind.group, resource) if key[1].partition("/")[2] == subresource]
        return frozenset(verb for key in keys for verb in self.used[key])

    def covered(self, group: str, resource: str) -> list[tuple[str, str]]:
        """Return the used resources that an RBAC rule's resource stands for. A `*` includes all subresources."""
        return [key for key in self.used if key[0] == group and fnmatch.fnmatchcase(key[1], resource)]


def as_file(used: Iterable[tuple[str, str, str]]) -> str:
    """Serialize (group, resource, verb) triples in the format that `pytest --opkit-rbac` writes."""
    verbs: dict[tuple[str, str], set[str]] = {}
    for group, resource, verb in used:
        verbs.setdefault((group, resource), set()).add(verb)
    rules = [
        {"apiGroups": [group], "resources": [resource], "verbs": sorted(found)}
        for (group, resource), found in sorted(verbs.items())
    ]
    return json.dumps({"rules": rules}, indent=2) + "\n"


def is_recorded(file: Path) -> bool:
    """Return whether a file has only what `pytest --opkit-rbac` writes. `Usage.read` also accepts a Role."""
    try:
        document = json.loads(reader.read_text(file))
        return document.keys() == {"rules"} and all(
            rule.keys() == {"apiGroups", "resources", "verbs"} for rule in document["rules"]
        )
    except OSError, reader.FileError, ValueError, TypeError, AttributeError:
        return False
