"""Test the filtering of tracebacks in the log of `opkit run`."""

import logging

import pytest

import opkit
from opkit._cli.logs import LogFormat, UserTracebackFormatter, configure
from opkit.testing import FakeEventInjector


def fail(spec):
    try:
        return spec["missing"]
    except KeyError as error:
        raise RuntimeError("boom") from error


@pytest.fixture
def shown():
    """Return a function that runs a failing handler and returns the formatted log record."""

    def shown(handler, *, shows_all_frames=False, **options):
        formatter, lines = UserTracebackFormatter("%(message)s"), []
        formatter.shows_all_frames = shows_all_frames
        listener = logging.Handler()
        listener.emit = lambda record: lines.append(formatter.format(record))
        registry, logger = opkit.Registry(), logging.getLogger("opkit.objects")
        opkit.reconcile("example.com", "v1", "widgets", registry=registry, retry=opkit.Retry(attempts=1))(handler)
        logger.addHandler(listener)
        try:
            with FakeEventInjector(registry) as op:
                op.add("widgets", "a")
                op.drain()
        finally:
            logger.removeHandler(listener)
        return lines[0]

    return shown


async def awaited(spec):
    fail(spec)


def plain(spec):
    fail(spec)


@pytest.mark.parametrize("handler", [awaited, plain])
def test_traceback_shows_only_user_frames(shown, handler):
    text = shown(handler)
    assert text.count("Traceback") == 2 and "KeyError" in text
    assert text.count('File "') == text.count(f'File "{__file__}"') == 3


def test_debugging_shows_all_frames(shown):
    assert "invoker.py" in shown(awaited, shows_all_frames=True)


def test_traceback_without_user_frames_is_shown_in_full():
    try:
        opkit.Retry(initial=-1)
    except ValueError as error:
        error.__traceback__ = error.__traceback__.tb_next  # without the frame of this test
        text = UserTracebackFormatter().formatException((ValueError, error, error.__traceback__))
    assert "retry.py" in text


@pytest.mark.parametrize(("debug", "shows_all_frames"), [(False, False), (True, True)])
def test_debug_option_enables_full_tracebacks_in_every_format(debug, shows_all_frames):
    for log_format in LogFormat:
        configure(debug=debug, log_format=log_format)
        assert logging.getLogger().handlers[-1].formatter.shows_all_frames is shows_all_frames
