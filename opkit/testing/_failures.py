"""Define the errors with which opkit itself fails a test, such as for leftover tasks."""

from __future__ import annotations

from collections.abc import Sequence

from opkit.errors import OpkitError


class NotSettled(OpkitError):
    """
    Report that `settle()` reached its virtual time limit with work left. The message lists that work.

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


class LeftRunning(OpkitError):
    """Report tasks that a handler started and that were still running after the operator stopped."""


class RuntimeFailed(OpkitError):
    """Report an error inside opkit, or in a task that is never awaited."""


def verify(errors: Sequence[BaseException], leftovers: Sequence[str]) -> None:
    """
    Raise the first of `errors`, which occurred outside handler calls.

    If there are none, raise `LeftRunning` if `leftovers` names any task that outlived the operator.
    """
    for error in errors:
        if isinstance(error, OpkitError):
            raise error
        raise RuntimeFailed(
            f"{type(error).__name__} outside any handler's run: {error}. The cause is a task that a handler started "
            "and never awaited, or a bug in opkit"
        ) from error
    if leftovers:
        raise LeftRunning(f"still running after the operator has stopped: {', '.join(leftovers)}")
