"""Read credentials from login handlers, or from kopf's built-in logins."""

import asyncio
import concurrent.futures
import dataclasses
import datetime
import functools
import inspect
from collections.abc import Callable, Iterable, Sequence
from typing import Any

lazy import kopf

from opkit._client.auth.connection_info import Infos
from opkit._client.auth.credential_cache import LoadedCredentials
from opkit._client.transport import kopf_adapter
from opkit._core.signatures import signature_of
from opkit.errors import CredentialsError


def dropping_unknown_arguments(function: Callable[..., Any]) -> Callable[..., Any]:
    """
    Wrap a login handler so that it receives only the keyword arguments that it declares.

    kopf passes all of its arguments, and so would require the handler to have `**kwargs`.
    """
    parameters = signature_of(function).parameters.values()
    if any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters):
        return function
    names = {parameter.name for parameter in parameters}

    def known(given: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in given.items() if name in names}

    @functools.wraps(function)
    async def asynchronous(**given: Any) -> Any:
        return await function(**known(given))

    @functools.wraps(function)
    def plain(**given: Any) -> Any:
        return function(**known(given))

    return asynchronous if inspect.iscoroutinefunction(function) else plain


def call_login_handlers(
    functions: Sequence[Callable[..., Any]], settings: kopf.OperatorSettings | None, loop: asyncio.AbstractEventLoop
) -> LoadedCredentials[Infos]:
    """
    Return the credentials from these login handlers, or from kopf's built-in logins if there are none.

    This blocks on `loop`, so call it from another thread. Raises `CredentialsError`.
    """
    login = kopf_adapter.authenticate(_registry(functions) if functions else None, settings)
    try:
        found = asyncio.run_coroutine_threadsafe(login, loop).result()
    except RuntimeError:  # the loop is closed
        login.close()
        raise CredentialsError("can't log in: the operator has stopped") from None
    except concurrent.futures.CancelledError:
        raise CredentialsError("the login was cancelled: the operator is stopping") from None
    infos = sorted(found, key=lambda info: -info.priority)
    ends = [info.expiration for info in infos if info.expiration is not None]
    return LoadedCredentials(_without_expiration(infos), expiration=min(ends, key=_in_utc, default=None))


def _registry(functions: Sequence[Callable[..., Any]]) -> kopf.OperatorRegistry:
    registry = kopf.OperatorRegistry()
    for number, function in enumerate(functions):
        name = getattr(function, "__name__", "login")
        login = kopf.on.login(registry=registry, id=f"{name}-{number}", errors=kopf.ErrorsMode.PERMANENT)
        login(dropping_unknown_arguments(function))
    return registry


def _in_utc(stamp: datetime.datetime) -> datetime.datetime:
    return stamp if stamp.tzinfo else stamp.replace(tzinfo=datetime.UTC)


def _without_expiration(infos: Iterable[Any]) -> Infos:
    """Drop each `expiration`, so that unchanged credentials compare equal after a new login."""
    return tuple(dataclasses.replace(info, expiration=None) for info in infos)
