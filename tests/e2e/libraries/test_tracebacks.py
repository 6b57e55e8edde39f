"""Test that Django, rich and Sentry work with the frames whose variables opkit has hidden."""

import io

import django
import pytest
from django.conf import settings
from django.views.debug import ExceptionReporter
from rich.console import Console
from rich.traceback import Traceback
from sentry_sdk.utils import event_from_exception

from tests.support.tracebacks import HANDLERS, logged_exception, places

pytestmark = [pytest.mark.rule("21.1"), pytest.mark.hidden_variables]


@pytest.fixture(params=HANDLERS)
def exc_info(request, caplog):
    return logged_exception(request.param, caplog)


def test_django(exc_info):
    if not settings.configured:
        settings.configure(SECRET_KEY="unused", LOGGING_CONFIG=None)
        django.setup()
    reporter = ExceptionReporter(None, *exc_info, is_email=True)
    assert 'cluster.get("configmaps", "missing")' in reporter.get_traceback_text()
    frames = list(reporter.get_exception_traceback_frames(*exc_info[1:]))
    assert [(frame["function"], frame["lineno"]) for frame in frames] == places(exc_info)


def test_rich(exc_info):
    shown, output = Traceback.from_exception(*exc_info, show_locals=True), io.StringIO()
    Console(file=output, width=200).print(shown)
    assert [(frame.name, frame.lineno) for frame in shown.trace.stacks[0].frames] == places(exc_info)
    assert 'cluster.get("configmaps", "missing")' in output.getvalue()


def test_sentry(exc_info):
    event, _ = event_from_exception(exc_info)
    frames = event["exception"]["values"][-1]["stacktrace"]["frames"]
    assert [(frame["function"], frame["lineno"]) for frame in frames] == places(exc_info)
