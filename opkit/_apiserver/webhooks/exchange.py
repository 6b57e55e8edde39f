"""
Run a synchronous request that may have to wait for webhooks.

A request that needs a response raises `Pending`. Its `Exchange` sends the calls, records the responses and runs the
request again from the start. Responses are recorded by the content of the call, so if the object has changed in the
meantime, the webhook is called again, as when kube-apiserver retries a write.
"""

import contextlib
import contextvars
import dataclasses
import functools
import itertools
import uuid
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any, Protocol

from opkit._core.api.body import Raw

ADMIN: Raw = {"username": "admin", "uid": "admin", "groups": ["system:masters", "system:authenticated"]}
"""The `userInfo` of requests that name no other user."""


def service_account(namespace: str, name: str) -> Raw:
    groups = ["system:serviceaccounts", f"system:serviceaccounts:{namespace}", "system:authenticated"]
    return {"username": f"system:serviceaccount:{namespace}:{name}", "groups": groups}


Outcome = Raw | str
"""The review with which a webhook responded, or the reason why it did not respond."""


@dataclasses.dataclass(frozen=True, slots=True)
class Call:
    """Describe one request to a webhook. `record` stores its outcome for the next attempt of the API request."""

    path: str
    review: Raw
    timeout: float
    record: Callable[[Outcome], None]
    is_partial: bool = False
    """Whether the review has incomplete objects, which server-side apply converts."""


class Pending(BaseException):
    """Abandon an attempt until these calls are made. Error handlers must not catch it, so it is no `Exception`."""

    def __init__(self, calls: Sequence[Call]) -> None:
        self.calls = calls


class Transport(Protocol):
    """Deliver calls to webhooks, and provide timers. Callbacks are never called before the method has returned."""

    def send(self, call: Call, reply: Callable[[Outcome], None]) -> None:
        """Send a call, and call `reply` once, at the latest after the call's timeout."""

    def after(self, seconds: float, callback: Callable[[], None]) -> None: ...


TIMED_OUT = "context deadline exceeded"


class Dispatcher:
    """Hold a store's transport, and the exchange whose request is running."""

    def __init__(self) -> None:
        self.transport: Transport | None = None
        self.current: Exchange[Any] | None = None
        self.in_flight = 0
        """The number of calls that await their outcome."""
        self._numbers = itertools.count(1)

    def next_uid(self) -> str:
        """Return a UID for a review, without using the random source that object UIDs come from."""
        return str(uuid.UUID(int=next(self._numbers), version=4))

    def once[T](self, key: Hashable, function: Callable[[], T]) -> T:
        """Call a function, or return its result from an earlier attempt of the current request."""
        if self.current is None:
            return function()
        if key not in self.current.memo:
            self.current.memo[key] = function()
        result: T = self.current.memo[key]
        return result

    @contextlib.contextmanager
    def running(self, exchange: Exchange[Any] | None) -> Iterator[None]:
        """Attribute the writes in a `with` block to an exchange. With `None`, they skip admission."""
        before, self.current = self.current, exchange
        try:
            yield
        finally:
            self.current = before

    @contextlib.contextmanager
    def admitted(self) -> Iterator[None]:
        """Skip admission in a `with` block, whose writes carry out a request that has already passed it."""
        if (exchange := self.current) is None:
            yield
            return
        before, exchange.skips_admission = exchange.skips_admission, True
        try:
            yield
        finally:
            exchange.skips_admission = before


class Exchange[T]:
    """
    Run one API request, given as a function, until it no longer waits for a webhook.

    With `is_bypassing`, its writes skip admission, and are stored in the API version that they use.
    """

    def __init__(
        self, dispatcher: Dispatcher, function: Callable[[], T], user: Raw = ADMIN, *, is_bypassing: bool = False
    ) -> None:
        self.user = user
        self.is_bypassing = self.skips_admission = is_bypassing
        self.memo: dict[Hashable, Any] = {}
        self.warnings: dict[str, None] = {}
        self.is_done = False
        self.error: Exception | None = None
        self._dispatcher = dispatcher
        self._function = function
        # Later attempts run in the transport's callbacks.
        self._context = contextvars.copy_context()
        self._calls: Sequence[Call] = ()
        self._result: T

    def attempt(self) -> bool:
        """Run the request, and return whether it has ended. If not, call `send` or `finish`."""
        try:
            with self._dispatcher.running(self):
                self._result = self._context.run(self._function)
        except Pending as pending:
            self._calls = pending.calls
            return False
        except Exception as error:
            self.error = error
        self.is_done = True
        return True

    def send(self, then: Callable[[], None]) -> None:
        """Make the calls that the last attempt needs in parallel, and call `then` after the last outcome."""
        dispatcher, left = self._dispatcher, len(self._calls)
        assert dispatcher.transport is not None

        def receive(call: Call, outcome: Outcome) -> None:
            nonlocal left
            dispatcher.in_flight -= 1
            call.record(outcome)
            left -= 1
            if not left:
                then()

        dispatcher.in_flight += left
        for call in self._calls:
            dispatcher.transport.send(call, functools.partial(receive, call))

    def finish(self, then: Callable[[], None]) -> None:
        """Make calls and attempts until the request has ended, and then call `then`."""

        def resume() -> None:
            if self.is_done:  # cancelled
                return
            if self.attempt():
                then()
            else:
                self.send(resume)

        self.send(resume)

    def cancel(self) -> None:
        """Make no further attempt, because the client is gone."""
        self.is_done = True

    def result(self) -> T:
        """Return the result of a request that has ended, or raise its error."""
        if self.error is not None:
            raise self.error
        return self._result
