"""Run the fault search on the corpus of seeded bugs, on correct operators, and on the samples."""

import re
import subprocess
import sys
import xml.etree.ElementTree as ElementTree
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.sizes import RELEASE_ONLY

CORPUS = Path(__file__).with_name("corpus")

# The start of each bug's first report. Only `.ci/run release` takes more than the first bug of each pattern.
REPORTS = {
    "intermediate": {
        "credentials": r"killed after creating Secret orders \(\w+\.py:18\): ConfigMap orders is never created",
        "finally": "killed after patching Deployment api",
        "kopf_create": "killed after creating ConfigMap pages",
        "memo": "killed after deleting ConfigMap blog-legacy",
        "observed_generation": "killed after writing the status of Worker mail",
        "rollout": "killed after patching ConfigMap edge",
    },
    "unobserved": {
        "scale_down": "down while the test changes Ring kv .* and changes Ring kv .*: Pod kv-2 is never deleted",
        "transient_phase": "down while .*: ConfigMap report-started is never created",
        "last_replica": "down while .*: ConfigMap kv-2 is never created",
        "first_generation": "down while .*: Secret books is never created",
        "delete_handler": "down while the test deletes",
        "global": "down while the test changes Route shop",
        "kopf_update": "down while the test creates Shop books .* and changes",
        "pod_phase": "down while the test changes the status of Pod report",
        "recreated_source": "down while the test deletes ConfigMap roots .* and creates",
    },
    "stale": {
        "terminal_phase": "watch of secrets behind while the test creates Secret source",
        "in_use": "watch of pods behind",
        "kopf_index": "watch.* behind",
        "primary": "watch of builds behind",
        "snapshot": "watch of configmaps behind",
    },
    "swallowed": {
        "conflict": "conflict when replacing ConfigMap peers",
        "cleanup": "error 500 when reading ConfigMap monitoring/default-latency",
        "generate_name": r"killed after creating Job monday-\* .*should not exist",
        "read": "error 500 when reading Secret mq",
        "write": "error 500 when creating ResourceQuota sales",
    },
    "external": {
        "finally": "killed after applying Deployment public",
        "duplicate": "killed before writing the status of Server web",
        "kopf_charge": "killed before patching Subscription",
        "rotation": "killed after applying Secret ci",
    },
}


# Fields and values of the corpus that have nothing to do with a pause or a rejection.
RENAMED = {
    **dict.fromkeys(["members", "upstream", "size", "color", "revision", "retired", "keepDays"], "pause"),
    **dict.fromkeys(["host", "readers", "registered", "history", "ready"], "fail"),
    **dict.fromkeys(["machine", "issuer", "green", "large"], "invalid"),
    "Done": "Paused",
    "Complete": "Failed",
    "api:2": "pause:3.10",
    "gateway:2": "pause:3.10",
}


@pytest.fixture(params=["plain", pytest.param("renamed", marks=RELEASE_ONLY)])
def corpus(request, tmp_path):
    """Return the directory of the corpus, or of a copy with misleading words."""
    if request.param == "plain":
        return CORPUS
    for file in CORPUS.glob("*.py"):
        text = re.sub(rf"\b({'|'.join(RENAMED)})\b", lambda match: RENAMED[match[0]], file.read_text())
        (tmp_path / file.name).write_text(text)
    return tmp_path


def search(tmp_path, *arguments):
    """Run pytest with --opkit-faults. Return each test's failure message or `None`, and the output."""
    results = tmp_path / "results.xml"
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-c",
        "/dev/null",
        "--rootdir",
        tmp_path,
        "-W",
        "error",
        "--opkit-faults",
    ]
    command += ["-p", "no:asyncio", "-p", "no:cacheprovider", f"--junitxml={results}", *arguments]
    # The timeout only ends a hang. On a slow, busy machine, the search of one sample takes over 15 minutes.
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=3600)
    assert done.returncode in (0, 1), done.stdout + done.stderr
    failures = {
        case.get("name"): next((one.text for one in case if one.tag in ("failure", "error")), None)
        for case in ElementTree.parse(results).iter("testcase")
    }
    return failures, done.stdout


@pytest.mark.parametrize("bugs", [slice(1), pytest.param(slice(1, None), marks=RELEASE_ONLY)], ids=["first", "others"])
@pytest.mark.parametrize("pattern", REPORTS)
def test_each_seeded_bug_is_found_and_no_twin_fails(tmp_path, corpus, pattern, bugs):
    reports = list(REPORTS[pattern].items())[bugs]
    failures, output = search(tmp_path, *(f"{corpus}/cases.py::test_{pattern}_{name}" for name, _ in reports))
    assert "not searched" not in output
    for name, report in reports:
        assert re.match(report, failures[f"test_{pattern}_{name}[seeded]"] or "passed"), output
        assert failures[f"test_{pattern}_{name}[correct]"] is None


@pytest.mark.full
def test_opkit_prevents_these_stale_state_bugs(tmp_path, corpus):
    failures, output = search(tmp_path, corpus / "cases.py", "-k", "test_prevented")
    assert list(failures.values()) == [None] * 4 and "attempts in 4 tests" in output, output


def common_and_others(common):
    """Run a test on the corpus's tests that match an expression for `-k`, and in `.ci/run release` also on the rest."""
    others = pytest.param(f"not ({common})", marks=RELEASE_ONLY)
    return pytest.mark.parametrize("selection", [common, others], ids=["common", "others"])


@common_and_others("random or calls or phases")
def test_correct_operators_pass(tmp_path, corpus, selection):
    failures, output = search(tmp_path, corpus / "correct.py", "-k", selection)
    assert not any(failures.values()) and f"attempts in {len(failures)} tests: 0 failed" in output, output


@common_and_others("nested_helpers or respx or plain_list")
def test_repeats_pass_and_lost_or_different_calls_are_found_in_any_style(tmp_path, corpus, selection):
    failures, output = search(tmp_path, corpus / "styles.py", "-k", selection)
    found = {test for test, failure in failures.items() if failure and "--opkit-replay" in failure}
    assert found and "not searched" not in output and "outlive" not in output, output
    assert found == {test for test in failures if "correct" not in test}, output
    assert found == {test for test, failure in failures.items() if failure}, output


# The unit tier searches only the tests that have the marker `opkit_faults`.
@pytest.mark.full
@pytest.mark.exhaustive
@pytest.mark.parametrize("tests", sorted(ROOT.glob("samples/*/test_handlers.py")), ids=lambda path: path.parent.name)
def test_samples_pass(tmp_path, tests):
    failures, output = search(tmp_path, tests, "--opkit-seed=0")
    assert not any(failures.values()) and re.search(r"[1-9]\d* attempts in \d+ tests?: 0 failed", output), output
