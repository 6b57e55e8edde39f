"""Test handlers whose libraries sleep or work in the handler's thread."""

import subprocess
import sys
import threading
import time
import types

import pytest
import urllib3

import opkit
from opkit.errors import OpkitError


@pytest.fixture(params=[False, True], ids=["default", "real_io"])
def run(event_injector, request):
    def run(handler):
        registry = opkit.Registry()
        opkit.reconcile("shops.v1.example.com", registry=registry)(handler)
        op = event_injector(registry, real_io=request.param)
        op.add("shops", "books")
        op.drain()
        return [(call.outcome, call.duration) for call in op.calls()]

    return run


def test_a_subprocess_can_have_a_timeout(run):
    def reconcile():
        subprocess.run(["sleep", "0.2"], timeout=30, check=True)

    assert run(reconcile) == [("success", 0)]


def test_the_backoff_of_urllib3_is_skipped(run):
    def reconcile():
        urllib3.Retry().sleep(urllib3.HTTPResponse(status=503, headers={"Retry-After": "3600"}))

    assert run(reconcile) == [("success", 0)]


@pytest.mark.parametrize(("sleep", "clock"), [("time.sleep", "time.time"), ("sleep", "time.monotonic")])
def test_a_library_reaches_its_deadline(run, monkeypatch, sleep, clock):
    source = f"""
import time
from time import sleep

def retry():
    deadline = {clock}() + 3590
    while {clock}() < deadline:
        yield {sleep}(600)
"""
    library = types.ModuleType("retrying")
    library.__file__ = "/site-packages/retrying.py"
    exec(compile(source, library.__file__, "exec"), vars(library))
    monkeypatch.setitem(sys.modules, "retrying", library)
    originals = (library.sleep, time.sleep, time.monotonic)

    def reconcile():
        assert len(list(library.retry())) == 6

    assert run(reconcile) == [("success", 0)]
    assert (library.sleep, time.sleep, time.monotonic) == originals


def test_a_module_for_disruption_budgets_is_not_taken_for_pdb(run):
    module = {"__name__": "pdb_handlers", "time": time}
    exec(compile("def reconcile(): time.sleep(0.01)", "pdb_handlers.py", "exec"), module)
    with pytest.raises(OpkitError, match=r"calls time\.sleep"):
        run(module["reconcile"])


def test_a_thread_can_work_for_three_seconds(run):
    def reconcile():
        threading.Event().wait(3)

    assert run(reconcile) == [("success", 0)]
