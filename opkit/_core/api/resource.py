"""Model API resources (`Resource`) and references to them in kopf's syntax (`ResourceSelector`)."""

import copy
import dataclasses
import functools
import re
import urllib.parse
from collections.abc import Iterable, Iterator, Mapping

import msgspec

from opkit._core.api.names import DNS_1035_LABEL, DOMAIN, bounded
from opkit._core.safe_text import safe_repr
from opkit.errors import InvalidType

_WATCHED = frozenset({"list", "watch"})

_VERSION = re.compile(r"v\d+(?:(?:alpha|beta)\d+)?")

# The syntax of the parts of a resource name. Only kinds may have capitals.
_NAME = re.compile(r"(?=.{1,63}\Z)[A-Za-z]([-A-Za-z0-9]*[A-Za-z0-9])?")
_VERSION_LABEL = bounded(DNS_1035_LABEL, 63)
_GROUP = bounded(DOMAIN, 253)


@dataclasses.dataclass(frozen=True)
class Resource:
    """
    Describe one version of an API resource. Resources are compared by group, version and plural.

    ```python
    def reconcile(resource: opkit.Resource, logger):
        logger.info("Reconciling a %s of %s", resource.kind, resource.api_version)
    ```
    """

    group: str
    version: str
    plural: str
    kind: str = dataclasses.field(default="", compare=False)
    singular: str = dataclasses.field(default="", compare=False)
    shortcuts: frozenset[str] = dataclasses.field(default=frozenset(), compare=False)
    categories: frozenset[str] = dataclasses.field(default=frozenset(), compare=False)
    subresources: frozenset[str] = dataclasses.field(default=frozenset(), compare=False)
    namespaced: bool = dataclasses.field(default=True, compare=False)
    preferred: bool = dataclasses.field(default=True, compare=False)
    """Whether this is the preferred version, which is used when none is specified."""
    verbs: frozenset[str] = dataclasses.field(default=frozenset(), compare=False)

    @functools.cached_property
    def kind_key(self) -> tuple[str, str]:
        """Return the group and plural, which identify the resource across versions."""
        return (self.group, self.plural)

    @functools.cached_property
    def kind_name(self) -> str:
        """Return `plural.group`, which is the same for all versions."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @functools.cached_property
    def shape(self) -> tuple[object, ...]:
        """Return all fields, including the discovery details that equality ignores."""
        return tuple(getattr(self, field.name) for field in dataclasses.fields(self))

    @functools.cached_property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    def __iter__(self) -> Iterator[str]:
        return iter((self.group, self.version, self.plural))

    def __str__(self) -> str:
        return f"{self.plural}.{self.version}.{self.group}".rstrip(".")

    def path(self, namespace: str | None = None, name: str | None = None, subresource: str | None = None) -> str:
        """
        Return the URL path. `namespace` is ignored for cluster-scoped resources.

        Raises `ValueError` if the name, namespace or subresource is not a valid path segment.
        """
        path = f"/apis/{self.group}/{self.version}" if self.group else f"/api/{self.version}"
        if self.namespaced and namespace is not None:
            path += f"/namespaces/{_segment(namespace, 'namespace')}"
        path += f"/{self.plural}"
        if name is not None:
            path += f"/{_segment(name, 'name')}"
        return path if subresource is None else f"{path}/{_segment(subresource, 'subresource')}"


@dataclasses.dataclass(eq=False, slots=True)
class TrackedResource:
    """
    Track the current discovery data of a resource, whose CRD may change at runtime.

    Long-lived components keep this object and read its attribute `current` for each API request.
    """

    current: Resource
    before: Resource | None = None
    """The `Resource` of the previously used API version, or `None` if the version has not changed."""

    def move(self, resource: Resource) -> None:
        """Follow newly discovered data, and remember the old resource if the API version changed."""
        if resource != self.current:
            self.before = self.current
        self.current = resource


_NOT_IN_SEGMENT = re.compile(r"[/%\ud800-\udfff]")
_PLAIN_SEGMENT = re.compile(r"[A-Za-z0-9][A-Za-z0-9.:_{}-]*|{[a-z]+}")


def checked_name(text: str, what: str) -> str:
    """
    Return a name as a plain string. Raises `ValueError` unless it can be one segment of a URL path.

    Names often come from untrusted objects. A slash or `..` could address another object or namespace, and an empty
    name would address, and possibly delete, the whole collection.
    """
    if not isinstance(text, str) or text in ("", ".", "..") or _NOT_IN_SEGMENT.search(text):
        raise ValueError(f"{safe_repr(text)} can't be the {what} of an object")
    # Formatting a member of a string enum would give its name.
    return text if type(text) is str else str.__str__(text)


def path_segment(text: str, what: str) -> str:
    """Escape a name as one URL path segment. Raises `ValueError`."""
    text = checked_name(text, what)
    return text if _PLAIN_SEGMENT.fullmatch(text) else urllib.parse.quote(text, safe=":")


# Cached, because the same objects are written repeatedly.
_segment = functools.lru_cache(maxsize=4096)(path_segment)


class ResourceSelector(msgspec.Struct, frozen=True):
    """
    Refer to a resource by name, with an optional group and version.

    `name` is a plural, singular, kind or short name, or `*` for every kind of the group. Without a version, the
    server's preferred version is used.
    """

    name: str
    group: str | None = None
    version: str | None = None

    @classmethod
    def parse(cls, *args: str, allows_wildcard: bool = False) -> ResourceSelector:
        """
        Parse the positional arguments of a decorator.

        Accepts `("example.com", "v1", "webapps")`, `("example.com/v1", "webapps")`, `("example.com", "webapps")`,
        `("webapps.v1.example.com",)`, `("webapps.example.com",)` or a bare name. For the core group, accepts `("v1",
        "configmaps")` or `("", "v1", "configmaps")`. Raises `TypeError` otherwise.
        """
        words = args[1:] if len(args) == 3 and args[0] == "" else args  # the core group in kopf's long form
        if not words or not all(isinstance(word, str) and word for word in words):
            raise TypeError('name the resource, as in "configmaps", "deployments.apps" or "webapps.v1.example.com"')
        if len(args) > 3:
            raise TypeError(f"a resource is at most a group, a version and a name, not {len(args)} arguments: {args!r}")
        _check_order(words)
        if len(args) == 3:
            group, version, name = args
            selector = cls(name=name, group=group, version=version)
        elif len(args) == 2:
            selector = cls._of_two(*args)
        else:
            selector = cls._of_one(args[0])
        if allows_wildcard and selector.is_wildcard:
            _check_syntax(copy.replace(selector, name="any"))
        else:
            _check_syntax(selector)
        return selector

    @classmethod
    def _of_two(cls, first: str, name: str) -> ResourceSelector:
        if "/" in first:
            group, _, version = first.rpartition("/")
            return cls(name=name, group=group, version=version)
        if _VERSION.fullmatch(first):
            return cls(name=name, group="", version=first)
        return cls(name=name, group=first)

    @classmethod
    def _of_one(cls, text: str) -> ResourceSelector:
        if "/" in text and any(map(_VERSION.fullmatch, text.split("/"))):
            raise TypeError(f'write the name as in kubectl, such as "deployments.v1.apps", not {text!r}')
        name, *rest = text.split(".")
        if not rest:
            return cls(name=name)
        if _VERSION.fullmatch(rest[0]):
            return cls(name=name, group=".".join(rest[1:]), version=rest[0])
        return cls(name=name, group=".".join(rest))

    def __str__(self) -> str:
        return ".".join(part for part in (self.name, self.version, self.group) if part)

    @property
    def is_wildcard(self) -> bool:
        """Return whether this stands for every kind of one API group, which can't be the core group."""
        return self.name == "*" and bool(self.group)

    def narrowed_to(self, resource: Resource) -> ResourceSelector:
        """Return the name under which a wildcard watches one of its kinds."""
        return copy.replace(self, name=resource.plural)

    def expand(self, served: Iterable[Resource], claims: Mapping[ResourceSelector, Resource]) -> list[ResourceSelector]:
        """
        Return this name, or for a wildcard those of its kinds.

        A kind in the earlier `claims` stays, because discovery also omits kinds whose objects exist.
        """
        if not self.is_wildcard:
            return [self]
        watchable = [one for one in served if one.verbs >= _WATCHED and self.version in (None, one.version)]
        claimed = [one for name, one in claims.items() if name == self.narrowed_to(one)]
        return sorted({self.narrowed_to(one) for one in (*watchable, *claimed) if self.matches_kind(one)}, key=str)

    def matches(self, resource: Resource) -> bool:
        """Return whether this selector matches a resource. Use `select` to resolve multiple matches."""
        is_version = resource.preferred if self.version is None else self.version == resource.version
        return is_version and self.matches_kind(resource)

    def matches_kind(self, resource: Resource) -> bool:
        """Return whether this selector matches a resource in any of its versions."""
        return (self.group is None or self.group == resource.group) and (
            self.name in (resource.plural, resource.kind, resource.singular)
            or self.name in resource.shortcuts
            or (self.name == "*" and self.is_wildcard)
        )

    def select(self, resources: Iterable[Resource]) -> list[Resource]:
        """
        Return the matching resources. As in kubectl, a core resource takes precedence over other groups.

        If the group's preferred version lacks the kind, the highest version that has it is used.
        """
        resources = list(resources)
        found = [resource for resource in resources if self.matches(resource)]
        if not found and self.version is None:
            found = self._in_other_versions(resources)
        core = [resource for resource in found if not resource.group]
        return core or found

    def follow(self, resources: Iterable[Resource], before: Resource) -> Resource | None:
        """
        Return the current version of `before`, the resource that this selector resolved to earlier.

        The name is not resolved again, so a controller keeps its resource if the CRD changes its names or another CRD
        takes the same name.
        """
        kind = [resource for resource in resources if resource.kind_key == before.kind_key]
        if self.version is not None:
            kind = [resource for resource in kind if resource.version == self.version]
        return max(
            kind, key=lambda one: (one.verbs >= _WATCHED, one.preferred, version_rank(one.version)), default=None
        )

    def _in_other_versions(self, resources: list[Resource]) -> list[Resource]:
        best: dict[tuple[str, str], Resource] = {}
        for resource in resources:
            if copy.replace(self, version=resource.version).matches(resource):
                key = (resource.group, resource.plural)
                if key not in best or version_rank(resource.version) > version_rank(best[key].version):
                    best[key] = resource
        return list(best.values())

    def may_equal(self, other: ResourceSelector) -> bool:
        """Return whether two selectors could name the same resource, without API discovery."""
        return (
            self.name.lower() == other.name.lower()
            and (self.group is None or other.group is None or self.group == other.group)
            and (self.version is None or other.version is None or self.version == other.version)
        )


def _check_order(words: tuple[str, ...]) -> None:
    """Raise `TypeError` if a decorator's resource arguments are not in the order group, version, name."""
    *before, last = words
    if not before:
        return
    if _VERSION.fullmatch(last.lower()) and not _VERSION.fullmatch(before[-1].lower()):
        ordered = [*before[:-1], last, before[-1]]
    elif "/" in last and _VERSION.fullmatch(last.rpartition("/")[2].lower()) and len(words) == 2:
        ordered = [last, words[0]]
    elif len(words) == 3 and _VERSION.fullmatch(words[0].lower()) and not _VERSION.fullmatch(words[1].lower()):
        name, group = sorted(words[1:], key=lambda word: "." in word)  # only a group can contain a dot
        ordered = [group, words[0], name] if "." in group else [words[1], words[0], words[2]]
    else:
        return
    example = ", ".join(f'"{word}"' for word in ordered)
    raise TypeError(f"{_listed(words)} are swapped: the order is group, version, name, as in ({example})")


def _check_syntax(selector: ResourceSelector) -> None:
    """Raise `TypeError` for a name, group or version that is syntactically invalid."""
    name, group, version = selector.name, selector.group, selector.version
    if "/" in name:
        raise InvalidType(
            f"{name!r} is a subresource, which is not supported here: name the resource, {name.partition('/')[0]!r}"
        )
    if "*" in (name, group, version):
        raise InvalidType(
            "the wildcard '*' is not supported: name each resource, as in \"webapps.v1.example.com\". Only owns= and "
            '@opkit.references accept a plain "*", and only a primary resource can be a group, as in "*.example.com"'
        )
    if _VERSION.fullmatch(name):
        raise InvalidType(f"{name!r} is a version, not a resource: name its plural, singular or kind")
    if not _NAME.fullmatch(name):
        raise InvalidType(
            f"{name!r} is not a valid resource name: use a plural, singular or kind of letters, digits and '-', as"
            ' in "webapps" or "WebApp"'
        )
    if group and not _GROUP.fullmatch(group):
        raise InvalidType(
            f'{group!r} is not a valid API group: use lower-case letters, digits, "-" and ".", as in "example.com"'
        )
    if version is not None and not _VERSION_LABEL.fullmatch(version):
        raise InvalidType(f'{version!r} is not a valid API version: use lower-case letters and digits, as in "v1"')


def _listed(words: tuple[str, ...]) -> str:
    return ", ".join(repr(word) for word in words)


def plural_of(singular: str) -> str:
    """Guess the plural of a singular, for a resource that is known only by its kind."""
    if re.search(r"[^aeiou]y$", singular):
        return f"{singular[:-1]}ies"
    return f"{singular}es" if re.search(r"(s|x|z|ch|sh)$", singular) else f"{singular}s"


@functools.lru_cache(maxsize=256)
def version_rank(version: str) -> tuple[int, int, int]:
    """Return a sort key for Kubernetes version priority: stable over beta over alpha, then by number."""
    match = re.fullmatch(r"v(\d+)(?:(alpha|beta)(\d+))?", version)
    if not match:
        return (-1, 0, 0)
    major, stage, minor = match.groups()
    return ({None: 2, "beta": 1, "alpha": 0}[stage], int(major), int(minor or 0))


CRDS = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions", "CustomResourceDefinition", namespaced=False)
