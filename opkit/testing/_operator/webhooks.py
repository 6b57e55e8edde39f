"""Deliver the simulated API server's calls to an operator's webhooks, with the faults that a test injects."""

import contextlib
import functools
from collections.abc import Callable, Iterable, Iterator
from typing import Protocol

from opkit._apiserver.webhooks.exchange import TIMED_OUT, Call, Outcome
from opkit._core.api.body import Raw
from opkit._registry.plan.plan import Plan
from opkit.testing._cluster.edits import ClusterEdits
from opkit.testing._cluster.recorder import Recorder

REFUSED = "connect: connection refused"


def can_answer(plan: Plan, call: Call) -> bool:
    """Return whether a release has the webhook that a call is for."""
    return any(one.path == call.path for one in plan.webhooks) or any(one.path == call.path for one in plan.conversions)


class WebhookRoute(Protocol):
    def _deliver(self, call: Call, reply: Callable[[Outcome], None]) -> None:
        """Pass a call to an operator process, and its outcome to `reply`, unless the network loses either."""

    def _after(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call a function after some virtual seconds."""


class WebhookTransport:
    def __init__(self, route: WebhookRoute) -> None:
        self._route = route
        self.is_down = False
        self.delay = 0.0
        self.responses_to_lose = 0
        self.warnings: list[str] = []

    def after(self, seconds: float, callback: Callable[[], None]) -> None:
        self._route._after(seconds, callback)

    def send(self, call: Call, reply: Callable[[Outcome], None]) -> None:
        is_open = True

        def end(outcome: Outcome) -> None:
            nonlocal is_open
            if is_open:
                is_open = False
                if not isinstance(outcome, str):
                    self.warnings += outcome["response"].get("warnings") or ()
                reply(outcome)

        if self.is_down:
            self.after(0, functools.partial(end, REFUSED))
            return
        is_lost = self.responses_to_lose > 0
        self.responses_to_lose -= is_lost
        self.after(call.timeout, functools.partial(end, TIMED_OUT))
        if self.delay < call.timeout:
            self.after(self.delay, lambda: self._route._deliver(call, (lambda _: None) if is_lost else end))


class WebhookControls:
    """Let a test choose how its requests meet the operator's webhooks, and inject faults. This is `op.webhooks`."""

    def __init__(self, transport: WebhookTransport, client: ClusterEdits, recorder: Recorder) -> None:
        self._transport = transport
        self._client = client
        self._recorder = recorder

    @property
    def warnings(self) -> list[str]:
        """Return the warnings that the webhooks have sent so far, in order."""
        return list(self._transport.warnings)

    def as_user(self, username: str, groups: Iterable[str] = ()) -> contextlib.AbstractContextManager[None]:
        """Send the test's requests in a `with` block as this user, instead of as `admin` in `system:masters`."""
        if isinstance(groups, str):
            raise TypeError(f"groups must be a list of names, such as [{groups!r}]")
        user = {"username": username, "groups": list(dict.fromkeys([*groups, "system:authenticated"]))}
        return self._acting(lambda: (user, self._client._bypasses_webhooks))

    def bypassed(self) -> contextlib.AbstractContextManager[None]:
        """Store the test's writes in a `with` block without admission, and in the API version that they use."""
        return self._acting(lambda: (self._client._user, True))

    @contextlib.contextmanager
    def _acting(self, role: Callable[[], tuple[Raw, bool]]) -> Iterator[None]:
        before = self._client._user, self._client._bypasses_webhooks
        self._client._act_as(*role())
        try:
            yield
        finally:
            self._client._act_as(*before)

    def down(self) -> None:
        """Refuse the API server's connections, until `up` is called."""
        self._recorder.note("fault", "webhooks are down")
        self._transport.is_down = True

    def slow(self, seconds: float) -> None:
        """Delay each call by this many virtual seconds, until `up` is called."""
        if seconds < 0:
            raise ValueError(f"the delay must not be negative, but is {seconds!r}")
        self._recorder.note("fault", f"webhooks are delayed by {seconds:g} s")
        self._transport.delay = seconds

    def lose_response(self, n: int = 1) -> None:
        """Run the handlers of the next `n` calls, but drop their responses, so that the API server times out."""
        self._recorder.note("fault", f"the next {n} webhook responses are lost")
        self._transport.responses_to_lose += n

    def up(self) -> None:
        """End all faults of the webhooks."""
        self._recorder.note("fault", "webhooks are up")
        self._transport.is_down, self._transport.delay, self._transport.responses_to_lose = False, 0.0, 0
