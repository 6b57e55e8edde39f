"""Define the errors with which opkit itself fails a test, for example when a handler leaves asyncio tasks running."""

from collections.abc import Sequence

from opkit.errors import OpkitError

REQUEUE_HINT = "if the handler always returns requeue_after, call settle(allow_requeues=True)"


class NotSettled(OpkitError):
    """
    Report that the operator was still busy when `settle()` reached its time limit. The message lists the work left.

    ```python
    import pytest

    from opkit.testing import NotSettled


    def test_keeps_retrying(event_injector):
        op = event_injector("handlers.py")
        op.fail("patch").times(100, status=500)
        op.add("webapps", "shop", spec={"replicas": 2})
        with pytest.raises(NotSettled):
            op.settle(within=60)
    ```
    """


class WebhookFailed(OpkitError):
    """
    Report a bug in a webhook handler: an unexpected exception, a change that is not stored, a mutation that is not
    idempotent, or a conversion that loses data. A denial is an `opkit.ApiError` instead.

    ```python
    import pytest

    from opkit.testing import WebhookFailed


    def test_finds_a_bug(event_injector):
        registry = opkit.Registry()

        @opkit.validate("widgets.v1.example.com", registry=registry)
        def check_size(spec):
            assert spec["size"] > 0

        with pytest.raises(WebhookFailed, match="KeyError"):
            event_injector(registry).add("widgets", "a", spec={})
    ```
    """


class MissingPermission(OpkitError):
    """
    Report requests that the generated RBAC rules don't allow, with the `@opkit.rbac` lines to add.

    ```python
    import pytest

    from opkit.testing import MissingPermission


    def test_cannot_read_secrets(event_injector):
        registry = opkit.Registry()

        @opkit.reconcile("widgets.v1.example.com", registry=registry)
        async def reconcile(cluster):
            await cluster.get("secrets", "password")

        op = event_injector(registry, production_rbac=True)
        op.add("widgets", "a")
        with pytest.raises(MissingPermission, match="get secrets"):
            op.drain()
    ```
    """


class LeftRunning(OpkitError):
    """Report tasks that a handler started and that were still running after the operator stopped."""


class RuntimeFailed(OpkitError):
    """Report an exception raised inside opkit, or in an asyncio task that a handler started and never awaited."""


def verify(errors: Sequence[BaseException], leftovers: Sequence[str]) -> None:
    """
    Fail a test by raising the first of `errors`, the exceptions that occurred outside handler calls.

    If there are none, raise `LeftRunning` if `leftovers` names any asyncio task that outlived the operator.
    """
    for error in errors:
        if isinstance(error, OpkitError):
            raise error
        raise RuntimeFailed(
            f"{type(error).__name__} was raised outside any handler call: {error}. The cause is a task "
            "that a handler started and never awaited, or a bug in opkit"
        ) from error
    if leftovers:
        raise LeftRunning(f"these asyncio tasks are still running after the operator stopped: {', '.join(leftovers)}")
