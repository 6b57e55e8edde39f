"""Test that the standard library works with the frames whose variables opkit has hidden."""

import inspect
import traceback

import pytest

from tests.support.tracebacks import HANDLERS, entries, logged_exception, places

pytestmark = [pytest.mark.rule("21.1"), pytest.mark.hidden_variables]


@pytest.fixture(params=HANDLERS)
def exc_info(request, caplog):
    return logged_exception(request.param, caplog)


def test_each_entry_has_an_instruction_on_its_line(exc_info):
    assert any(not entry.tb_frame.f_locals for entry in entries(exc_info[2]))
    for entry in entries(exc_info[2]):
        assert entry.tb_lasti >= 0
        assert list(entry.tb_frame.f_code.co_positions())[entry.tb_lasti // 2][0] == entry.tb_lineno


def test_traceback(exc_info):
    shown = traceback.TracebackException(*exc_info, capture_locals=True)
    assert [(frame.name, frame.lineno) for frame in shown.stack] == places(exc_info)
    assert not any(frame.line.startswith(("def ", "async def ", "@")) for frame in shown.stack)
    assert 'cluster.get("configmaps", "missing")' in "".join(shown.format())


def test_inspect(exc_info):
    frames = inspect.getinnerframes(exc_info[2])
    assert [(frame.function, frame.lineno) for frame in frames] == places(exc_info)
    for frame in frames:
        assert frame.code_context[frame.index] in inspect.getsource(frame.frame)
