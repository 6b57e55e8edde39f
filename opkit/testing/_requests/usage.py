"""
Reduce API requests to the attributes that RBAC authorizes, and record them for `pytest --opkit-rbac FILE`.

The requests of opkit's own leader election are not recorded, because `opkit generate` adds their permissions itself.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from opkit._core.api.protocol import ApiRequest, is_optional_request
from opkit._core.api.selector import FieldSelector
from opkit._runtime.handlers.run import current_run

HTTP_VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
"""The RBAC verbs of the HTTP methods that write one object."""


Request = tuple[str, str, str]
"""An API request as RBAC sees it: the API group, the resource or `resource/subresource`, and the verb."""

_OWN_GROUPS = ("coordination.k8s.io", "authorization.k8s.io")


class Attributes(NamedTuple):
    """Describe an API request as RBAC sees it."""

    verb: str
    """An RBAC verb, or `apply` for a patch that creates a missing object."""
    group: str
    plural: str
    subresource: str | None = None
    namespace: str | None = None
    name: str | None = None

    @property
    def resource(self) -> str:
        """Return the plural with its subresource, as in a rule."""
        return f"{self.plural}/{self.subresource}" if self.subresource else self.plural

    @property
    def verbs(self) -> tuple[str, ...]:
        """Return the RBAC verbs that the request can need."""
        return ("create", "patch") if self.verb == "apply" else (self.verb,)


def of_request(request: ApiRequest) -> Attributes:
    resource, namespace, is_collection = request.resource, request.namespace, request.verb in ("list", "watch")
    name = _selected_name(request.field_selector) if is_collection else request.name
    if not resource.namespaced:
        # A Namespace counts as being in itself, because its name is in that place of the URL.
        namespace = name if resource.kind_key == ("", "namespaces") and not is_collection else None
    return Attributes(request.verb, resource.group, resource.plural, request.subresource, namespace or None, name)


def of_url(
    method: str, segments: Sequence[str], field_selector: str | None, *, is_watch: bool, is_apply: bool
) -> Attributes | None:
    """Return the attributes of an HTTP request, even for an unknown resource, or `None` for discovery."""
    match segments:
        case ["api", _, *rest]:
            group = ""
        case ["apis", group, _, *rest]:
            pass
        case _:
            return None
    verb = HTTP_VERBS.get(method, "get")
    if rest[:1] == ["watch"]:  # the deprecated form of the URL
        verb = rest.pop(0)
    namespace = rest[1] if len(rest) > 1 and rest[0] == "namespaces" else None
    if namespace and len(rest) > 2 and rest[2] not in ("status", "finalize"):
        rest = rest[2:]
    if not rest:
        return None
    name = rest[1] if len(rest) > 1 else None
    subresource = rest[2] if len(rest) > 2 else None
    if name is None and verb == "get":
        verb = "watch" if is_watch else "list"
        name = _selected_name(field_selector)
    elif name is None and verb == "delete":
        verb = "deletecollection"
    elif verb == "patch" and is_apply and name and not subresource:  # the apply of a subresource creates nothing
        verb = "apply"
    return Attributes(verb, group, rest[0], subresource, namespace, name)


def _selected_name(field_selector: str | None) -> str | None:
    """Return the name to which a field selector limits a list or watch, which `resourceNames` can then allow."""
    try:
        terms = FieldSelector.parse(field_selector).terms
    except ValueError:
        return None
    return next((value for path, operator, value in terms if (path, operator) == ("metadata.name", "=")), None)


class Requests:
    """Collect the distinct API requests that operators make in a test session, to derive RBAC rules from."""

    def __init__(self) -> None:
        self.seen: set[Request] = set()
        self.is_on = False

    def note(self, request: ApiRequest) -> None:
        """Record a request of opkit's client, unless it is optional or part of leader election."""
        is_own = request.resource.group in _OWN_GROUPS and current_run.get() is None
        if self.is_on and not is_own and not is_optional_request.get():
            self.add(of_request(request))

    def add(self, request: Attributes) -> None:
        """Record a request of any client."""
        if self.is_on:
            self.seen.update((request.group, request.resource, verb) for verb in request.verbs)

    def merge(self, others: Iterable[Iterable[str]]) -> None:
        """Add the API requests that a pytest-xdist worker process recorded."""
        self.seen.update((group, resource, verb) for group, resource, verb in others)


REQUESTS = Requests()
