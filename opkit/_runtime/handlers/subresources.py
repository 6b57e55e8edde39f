"""Check and complete the requests that handlers send to subresources."""

import contextlib
import re
from collections.abc import AsyncIterator, Awaitable, Callable

from opkit._core.api.body import Raw, identity
from opkit._core.api.protocol import optional_request
from opkit._core.api.resource import Resource
from opkit._core.safe_text import safe_repr
from opkit._runtime.children.rules.manifests import is_eviction
from opkit.errors import ApiError, NotFound

_NAME = re.compile(r"[A-Za-z][-A-Za-z0-9_.]*")

# Their responses are not JSON objects, and can be endless.
_STREAMS = {
    "log": "use cluster.logs()",
    **dict.fromkeys(("attach", "exec", "portforward", "proxy"), "use an injected kubernetes client"),
}

# The resources to whose subresources the built-in request kinds are posted, by API group and kind.
_PARENTS = {
    ("", "Binding"): ("v1", "pods"),
    ("authentication.k8s.io", "TokenRequest"): ("v1", "serviceaccounts"),
    ("policy", "Eviction"): ("v1", "pods"),
}


def checked(subresource: str) -> str:
    """Return a `subresource=` argument as a plain string. Raises `ValueError` unless its response is an object."""
    if not isinstance(subresource, str) or not _NAME.fullmatch(subresource):
        raise ValueError(f'{safe_repr(subresource)} is not a subresource; pass only its name, as in "scale"')
    if subresource in _STREAMS:
        raise ValueError(f"the subresource {subresource!r} is a stream, not an object; {_STREAMS[subresource]}")
    return str.__str__(subresource)


def check_not_in_name(name: object) -> None:
    """Raise `TypeError` for a resource name that includes a subresource, as the names in RBAC rules do."""
    if isinstance(name, str) and (found := re.fullmatch(r"(?!v\d+\w*/)([^/]+)/(?!v\d)([^/]+)", name)):
        fix = _STREAMS.get(found[2]) or f"name the resource, {found[1]!r}, and pass subresource={found[2]!r}"
        raise TypeError(f"{name!r} is a subresource: {fix}") from None


def parent_of(request: Raw) -> tuple[str, str]:
    """Return the resource to whose subresource a body is posted. Raises `ValueError` if its kind does not imply one."""
    parent = _PARENTS.get((request["apiVersion"].rpartition("/")[0], request["kind"]))
    if parent is None:
        raise ValueError(
            f"cluster.create(): can't tell to which resource a {request['kind']} is posted; name it with resource=, "
            "or use cluster.patch() to change a subresource such as scale or status"
        )
    return parent


def pin(request: Raw, parent: Raw) -> None:
    """Add a UID precondition to the body of a POST, so that it does not reach a recreated object."""
    if is_eviction(request):
        options = request.get("deleteOptions") or {}
        preconditions = {"uid": identity(parent), **(options.get("preconditions") or {})}
        request["deleteOptions"] = {**options, "preconditions": preconditions}
    else:
        request["metadata"].setdefault("uid", identity(parent))


@contextlib.asynccontextmanager
async def served(resource: Resource, subresource: str, get_parent: Callable[[], Awaitable[Raw]]) -> AsyncIterator[None]:
    """
    Raise a plain `ApiError` instead of `NotFound` if the request in the block is for an unknown subresource.

    For a custom resource, the server reports that as a missing object. A CRD may also have changed since discovery,
    so the request is always sent, and `get_parent` tells whether the object exists.
    """
    is_listed = subresource in resource.subresources
    is_builtin = "." not in resource.group
    if is_builtin and resource.subresources and not is_listed:
        raise _unknown(resource, subresource)  # the server might respond with a misleading 403
    try:
        yield
    except NotFound as error:
        is_discovered = bool(resource.verbs)  # a user can construct a `Resource` too
        if is_discovered and not is_listed:
            raise _unknown(resource, subresource) from None
        if not is_builtin and error.is_about_an_object and type(error) is NotFound and await _exists(get_parent):
            raise _unknown(resource, subresource) from None
        raise


async def _exists(get: Callable[[], Awaitable[Raw]]) -> bool:
    """Return whether an object is known to exist. The operator may lack the permission to read it."""
    try:
        with optional_request():
            await get()
    except ApiError:
        return False
    return True


def _unknown(resource: Resource, subresource: str) -> ApiError:
    others = ", ".join(sorted(resource.subresources - {subresource})) or "none"
    message = f"the server does not serve the subresource {subresource!r} of {resource.kind_name}; it serves: {others}"
    return ApiError(message, status=404, reason="Unsupported")
