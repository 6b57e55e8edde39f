"""Describe a denied request, to the operator as a 403 and to the test with its remedy."""

from collections.abc import Sequence

from opkit._generate.deployment_options.installation import Installation
from opkit._generate.rbac.rules import rbac_call
from opkit._registry.plan.resource_names import rbac_name
from opkit.errors import ApiError
from opkit.testing._rbac.roles import GeneratedRoles
from opkit.testing._request_attributes import Attributes


def forbidden(request: Attributes, installation: Installation) -> ApiError:
    """Return the error with which kube-apiserver denies a request."""
    resource = f"{request.plural}.{request.group}" if request.group else request.plural
    subject = f'{resource} "{request.name}"' if request.name else resource
    user = f"system:serviceaccount:{installation.namespace}:{installation.account_name}"
    scope = f'in the namespace "{request.namespace}"' if request.namespace else "at the cluster scope"
    message = (
        f'{subject} is forbidden: User "{user}" cannot {request.verb} resource "{request.resource}" '
        f'in API group "{request.group}" {scope}'
    )
    details = {"name": request.name, "group": request.group, "kind": request.plural}
    return ApiError.of(403, "Forbidden", message, details={key: value for key, value in details.items() if value})


def describe(request: Attributes) -> str:
    """Return a request's verb, resource, name and namespace."""
    name = f' "{request.name}"' if request.name else ""
    scope = f"in the namespace {request.namespace}" if request.namespace else "at the cluster scope"
    return f"{request.verb} {rbac_name(request.group, request.resource)}{name} {scope}"


def remedy(request: Attributes, roles: GeneratedRoles) -> str:
    """Return the change that allows a denied request."""
    verbs = [verb for verb in request.verbs if not roles.allows(request._replace(verb=verb))]
    watched = roles.installation_for(request).listed_namespaces
    is_outside = bool(watched) and request.namespace not in watched and roles.is_namespaced(request)
    call = rbac_call(request.group, request.resource, verbs, request.namespace if is_outside else None)
    if is_outside and request.namespace is None:
        return (
            f"an operator that watches only {', '.join(watched)} gets Roles, so name a namespace in the request, or "
            f"watch all namespaces; either needs @{call}"
        )
    return f"add @{call}"


def report(denials: Sequence[str], observed: str | None) -> str:
    """Return the message that fails a test. Each denial has one line, because summaries show only the first."""
    lines = list(denials)
    if observed is not None:
        lines.append(f"If the record is out of date, run `pytest --opkit-rbac {observed}`.")
    return "\n".join(lines)
