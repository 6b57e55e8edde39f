"""Give each run of a searched test the whole timeout of pytest-timeout and faulthandler, and notice interruptions."""

import contextlib
import faulthandler
import signal
import threading
from collections.abc import Callable, Generator, Iterator
from types import FrameType
from typing import Any

import pytest
from _pytest.faulthandler import fault_handler_stderr_fd_key

_SETTINGS = pytest.StashKey[Any]()


class Timeouts:
    """Restart a test's timers, and report the error of a signal that the operator may take for a handler's failure."""

    def __init__(self, on_error: Callable[[BaseException], None]) -> None:
        self._on_error = on_error

    @pytest.hookimpl(wrapper=True, optionalhook=True)
    def pytest_timeout_set_timer(self, item: pytest.Item, settings: Any) -> Generator[None, Any, Any]:
        if not settings.func_only:  # otherwise each run sets its own timer
            item.stash[_SETTINGS] = settings
        result = yield
        if settings.method == "signal":
            self._watch(signal.SIGALRM)
        return result

    @contextlib.contextmanager
    def restarted(self, item: pytest.Item) -> Iterator[None]:
        """Restart the timers for a block, and report Ctrl-C in it too."""
        config = item.config
        if _SETTINGS in item.stash:
            config.hook.pytest_timeout_cancel_timer(item=item)
            config.hook.pytest_timeout_set_timer(item=item, settings=item.stash[_SETTINGS])
        if fault_handler_stderr_fd_key in config.stash and (
            seconds := float(config.getini("faulthandler_timeout") or 0)
        ):
            exits = pytest.version_tuple >= (9,) and config.getini("faulthandler_exit_on_timeout")
            faulthandler.dump_traceback_later(seconds, file=config.stash[fault_handler_stderr_fd_key], exit=exits)
        before = self._watch(signal.SIGINT)
        try:
            yield
        finally:
            if before is not None:
                signal.signal(signal.SIGINT, before)

    def _watch(self, number: int) -> Any:
        """Report the errors of a signal's handler. Return that handler, if there is one."""
        handler = signal.getsignal(number)
        if not callable(handler) or threading.current_thread() is not threading.main_thread():
            return None

        def handle(number: int, frame: FrameType | None) -> None:
            try:
                handler(number, frame)
            except BaseException as error:
                self._on_error(error)
                raise

        return signal.signal(number, handle)
