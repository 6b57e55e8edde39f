"""Test the output of `opkit status` and `opkit explain`, and how they reach an operator."""

import contextlib
import http.server
import json
import subprocess
import sys
import threading

import pytest

from opkit._cli.status import status_sections
from opkit._endpoints.status.decisions import describe_decisions
from opkit._endpoints.status.formatting import duration, one_line

OPERATOR = {
    "name": "shop",
    "version": "1",
    "pid": 7,
    "files": ["shop.py"],
    "ready": True,
    "phase": "ready",
    "reason": "everything is listed",
    "leads": True,
    "time": "2026-01-01T00:01:00+00:00",
    "uptime": 4000.0,
    "lag": 0.0,
    "is_worker": False,
    "kopf_handlers": 0,
}

CONTROLLER = {
    "controller": "webapps", "resource": "webapps.example.com", "served": True, "objects": 3, "running": 1, "limit": 4,
    "due": 0, "scheduled": 2, "failing": 1, "runs_per_minute": 2.0, "failures_per_minute": 1.0, "p50": 0.02, "p99": 3.0,
    "throttled": 0,
}  # fmt: skip

ROW = {
    "controller": "webapps",
    "resource": "webapps.example.com",
    "namespace": "default",
    "name": "a",
    "uid": "1",
    "state": "scheduled",
    "due_in": 90.0,
    "attempt": 5,
    "triggers": ["RETRY"],
    "since": "2026-01-01T00:00:00+00:00",
    "failing": True,
    "message": "ValueError: no",
    "terminating": False,
}

FOUND = {
    "operator": OPERATOR,
    "controllers": [CONTROLLER],
    "streams": [],
    "polls": {},
    "running": [],
    "failing": [ROW],
    "loops": [],
    "undeclared_finalizers": [],
}


@pytest.fixture(autouse=True)
def nobody_here(tmp_path, monkeypatch):
    """Hide other operators on this machine."""
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.delenv("OPKIT_URL", raising=False)


@contextlib.contextmanager
def answering(status, body):
    """Serve a fixed response, and yield the URL and the list of received paths and headers."""
    asked = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append((self.path, dict(self.headers)))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

        def log_message(self, *args):
            pass

    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}", asked
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def test_failing_object_is_listed_once_with_attempts_and_next_run():
    text = "\n\n".join(status_sections(FOUND))
    assert "shop (shop.py, process 7, opkit 1) is ready. Up 1 h 6 min." in text
    assert [line.split() for line in text.splitlines() if "ValueError" in line] == [
        ["webapps", "default/a", "4", "in", "1", "min", "ValueError:", "no"]
    ]


def test_longest_running_reconcile_is_listed_first():
    """Durations use the operator's clock, which may differ from the local one."""
    rows = [
        {**ROW, "name": name, "state": "running", "since": f"2026-01-01T00:00:{at}+00:00"}
        for name, at in (("b", 30), ("a", 10))
    ]
    text = "\n".join(status_sections({**FOUND, "running": rows}))
    assert text.index("50 s  webapps     default/a") < text.index("30 s  webapps     default/b")


def test_dynamic_watches_are_listed():
    stream = {"listed": True, "silent_for": 1.0, "silent": False, "failures": 0, "problem": None}
    streams = [{**stream, "stream": "pods.v1", "dynamic": True}, {**stream, "stream": "webapps", "dynamic": False}]
    assert 'Watches for "*":\npods.v1' in status_sections({**FOUND, "streams": streams})


def test_readiness_lag_watch_and_poll_problems_are_shown():
    operator = {**OPERATOR, "ready": False, "phase": "listing", "reason": "not listed yet: pods.v1", "lag": 3.0}
    streams = [
        {"stream": "pods.v1", "listed": False, "silent_for": 1.0, "silent": False, "failures": 3, "problem": None},
        {"stream": "webapps", "listed": True, "silent_for": 200.0, "silent": True, "failures": 0, "problem": None},
        {"stream": "jobs.v1", "listed": True, "silent_for": 1.0, "silent": False, "failures": 1, "problem": "refused"},
    ]
    missing = {**CONTROLLER, "controller": "gone", "resource": "gone.example.com", "served": False}
    found = {
        **FOUND,
        "operator": operator,
        "streams": [{**stream, "dynamic": False} for stream in streams],
        "controllers": [missing],
        "polls": {"bills": "no money"},
    }
    text = "\n".join(status_sections(found))
    for said in (
        "is NOT READY, listing: not listed yet: pods.v1.",
        "lags by 3 s",
        "pods.v1 has not succeeded yet (3 failures in a row)",
        "webapps has had no event or bookmark for 3 min",
        "Cannot watch jobs.v1: refused",
        "gone.example.com is not watched",
        "The poll handler bills is failing: no money",
    ):
        assert said in text


@pytest.mark.parametrize(("rate", "said"), [(0, "0"), (0.25, "0.25"), (12.3456, "12.3"), (42200.7, "42201")])
def test_rates_are_rounded_without_exponents(rate, said):
    text = "\n".join(status_sections({**FOUND, "controllers": [{**CONTROLLER, "runs_per_minute": rate}]}))
    (line,) = (line for line in text.splitlines() if line.startswith("webapps ") and "default/" not in line)
    assert said in line.split()


def test_unwatched_resource_is_not_reported_during_startup():
    operator = {**OPERATOR, "ready": False, "phase": "starting", "reason": "it is starting"}
    found = {**FOUND, "operator": operator, "controllers": [{**CONTROLLER, "served": False}]}
    assert "is not watched" not in "\n".join(status_sections(found))
    assert "is not watched" in "\n".join(status_sections({**found, "operator": OPERATOR}))


def decision(what, second, **details):
    return {"what": what, "at": float(second), "at_wall": f"2026-01-01T00:00:{second:02}+00:00", **details}


def run(second, outcome, message="", attempt=1):
    return decision(
        "run",
        second,
        controller="webapps",
        handler="f",
        attempt=attempt,
        trigger=["RETRY"],
        outcome=outcome,
        duration=0.5,
        message=message,
    )


def planned(second):
    return decision("next", second, controller="webapps", due_in=5.0, trigger=["RETRY"], attempt=2)


def test_repeated_failures_with_the_same_error_are_collapsed():
    failures = [one for n in range(1, 6) for one in (run(n, "failure", "no", n), planned(n))]
    lines = list(
        describe_decisions([*failures, run(7, "failure", "other", 6), run(8, "success"), run(9, "failure", "no", 1)])
    )
    assert [(line.at[-8:-6], line.tone, line.text) for line in lines] == [
        ("01", "failure", "Reconcile ran for 500 ms because the previous run failed, and failed again: no"),
        ("05", "failure", "4 more attempts failed with the same error; the last was attempt 5"),
        (
            "07",
            "failure",
            "Reconcile ran for 500 ms (attempt 6) because the previous run failed, and failed again: other",
        ),
        ("08", "success", "Reconcile ran for 500 ms because the previous run failed: success"),
        ("09", "failure", "Reconcile ran for 500 ms because the previous run failed, and failed again: no"),
    ]


def test_only_the_latest_pending_run_is_shown():
    """The time is returned separately, so that it can be shown in the reader's time zone."""
    (plan,) = describe_decisions([planned(1), planned(2)])
    assert (plan.text, plan.until) == (
        "Next reconcile (attempt 2), because the previous run failed, at",
        "2026-01-01T00:00:07+00:00",
    )
    assert [line.tone for line in describe_decisions([planned(1), run(6, "success")])] == ["success"]


def test_new_event_ends_the_collapsing_of_repeated_runs():
    changed = decision("event", 3, type="UPDATED", controller="webapps", accepted=True, by="every filter", changed=[])
    lines = describe_decisions([run(1, "success"), run(2, "success"), changed, run(4, "success")])
    assert [line.text.partition(",")[0] for line in lines[1:3]] == [
        "Reconcile ran once more because the previous run failed: success",
        "Object updated: reconcile queued",
    ]
    assert lines[3].text.startswith("Reconcile ran for")


def test_repeated_skipped_writes_are_shown_once():
    apply = {"verb": "apply", "resource": "services", "subresource": None, "sent": False, "why": "changes nothing"}
    lines = describe_decisions([decision("write", second, **apply) for second in range(5)])
    assert [line.text for line in lines] == ["Apply of services was not sent: it changes nothing"]


@pytest.mark.parametrize(
    ("event", "said"),
    [
        ({"accepted": True, "by": "every filter"}, "Object updated: reconcile queued"),
        ({"accepted": True, "by": "", "generations": [1, 2]}, "Generation 1 -> 2: reconcile queued"),
        ({"accepted": False, "by": "paused", "generations": [1, 2]}, "Generation 1 -> 2: ignored by the filter paused"),
        ({"accepted": True, "by": "", "generations": [2, 2]}, "Object updated: reconcile queued"),
        ({"accepted": True, "by": "", "generations": [None, None]}, "Object updated: reconcile queued"),
        ({"accepted": True, "by": "", "generations": None}, "Object updated: reconcile queued"),
        ({"accepted": False, "by": "default"}, "ignored by the default filters, because no relevant field changed"),
        (
            {"accepted": False, "by": "default", "changed": ["labels"]},
            "Update ignored by the default filters: only labels changed, not the spec",
        ),
        ({"accepted": False, "by": "write-echo"}, "Update ignored: caused by this controller"),
        (
            {"accepted": False, "by": "paused"},
            "Object updated: ignored by the filter paused",
        ),
    ],
)
def test_event_description_names_the_deciding_filter(event, said):
    (line,) = describe_decisions([decision("event", 1, type="UPDATED", controller="webapps", **event)])
    assert said in line.text


def test_unreachable_operator_is_reported_in_one_line(opkit_command):
    for command in (["status"], ["explain", "webapps", "a"], ["status", "--url", "http://127.0.0.1:1"]):
        result = opkit_command(*command)
        assert result.exit_code == 1 and len(result.stderr.splitlines()) == 1
    assert "cannot connect to the operator at http://127.0.0.1:1: Connection refused" in result.stderr


@pytest.mark.parametrize("url", ["http://[::1", "http://a b", f"http://{'a' * 70}", "http://:99999", "ftp://a"])
def test_invalid_url_is_named_in_the_error(opkit_command, url):
    result = opkit_command("status", "--url", url)
    assert result.exit_code in (1, 2) and url in result.stderr.splitlines()[-1]


def test_unknown_object_exits_with_status_3(opkit_command):
    with answering(404, {"message": "a is not known here"}) as (url, asked):
        result = opkit_command("explain", "web/apps", "a", "--url", url)
    assert (result.exit_code, result.stderr) == (3, "Error: a is not known here\n")
    assert asked[0][0] == "/api/v1/objects/web%2Fapps/-/a"


def test_empty_resource_or_name_is_a_usage_error(opkit_command):
    with answering(200, {}) as (url, asked):
        results = [opkit_command("explain", *words, "--url", url) for words in (("webapps", ""), ("", "a"))]
    assert [result.exit_code for result in results] == [2, 2] and not asked


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_token_is_read_from_a_file(opkit_command, folder, encoding):
    """Other users could read a token on the command line."""
    (folder / "token").write_text("secret\r\n", encoding)
    with answering(200, {**FOUND, "objects": []}) as (url, asked):
        result = opkit_command("status", "--url", url, "--token-file", "token", "-o", "json")
    assert result.exit_code == 0 and json.loads(result.output)["operator"] == OPERATOR
    assert asked[0][1]["Authorization"] == "Bearer secret"


@pytest.mark.parametrize(
    ("status", "said"), [(401, "a token; pass the bearer token with --token-file"), (500, "a token")]
)
def test_error_response_is_shown_with_a_hint(opkit_command, status, said):
    with answering(status, {"message": "a token"}) as (url, _):
        result = opkit_command("status", "--url", url)
    assert result.exit_code == 1 and result.stderr.strip().endswith(said)


def test_a_response_without_a_needed_key_is_an_error_with_a_fix(opkit_command):
    with answering(200, {"operator": OPERATOR, "objects": []}) as (url, _):
        result = opkit_command("status", "--url", url)
    assert result.exit_code == 1
    assert "lacks 'controllers'; run this command with the operator's version of opkit" in result.stderr


def test_status_and_explain_import_no_event_loop_or_client():
    script = (
        "import sys, opkit._cli.status, opkit._cli.explain; print({'asyncio', 'aiohttp', 'kopf'} & set(sys.modules))"
    )
    result = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True)
    assert result.stdout.strip() == "set()"


def test_newlines_and_control_characters_are_removed_from_messages():
    """Messages are untrusted and must not control the terminal."""
    assert one_line("no\n  such\x1b[2J thing\r") == "no such [2J thing"


@pytest.mark.parametrize(
    ("seconds", "said"),
    [(0.0001, "0 ms"), (0.25, "250 ms"), (59, "59 s"), (60, "1 min"), (7500, "2 h 5 min"), (180_000, "2 d 2 h")],
)
def test_durations_are_formatted_compactly(seconds, said):
    assert duration(seconds) == said


def test_a_sharded_replica_says_that_it_shows_only_its_shards():
    operator = {**FOUND["operator"], "leadership": {"mode": "scoped", "divided": 128, "slots": 64}}
    assert "It has 64 of 128 shards" in "\n".join(status_sections({**FOUND, "operator": operator}))
    assert "shards" not in "\n".join(status_sections(FOUND))
