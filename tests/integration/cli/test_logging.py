"""Test that opkit's log lines follow the user's logging configuration, without loss or duplicates."""

import ast
import json
import logging
import logging.config
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import opkit
from opkit._cli import logs

CONFIG = """{"version": 1, "handlers": {"c": {"class": "logging.StreamHandler"}},
             "root": {"handlers": ["c"], "level": "%s"}}"""
FILE = "[loggers]\nkeys=root\n[handlers]\nkeys=c\n[formatters]\nkeys=\n[logger_root]\nlevel=INFO\nhandlers=c\n"
FILE += "[handler_c]\nclass=StreamHandler\nargs=()\n"

HANDLERS = """
import logging, logging.config
import opkit
{at_import}

@opkit.startup()
def start(settings):
    {at_start}

@opkit.reconcile("v1", "configmaps", label_selector="x", retry=opkit.Retry(attempts=1))
def go(name, logger):
    {in_handler}
    logger.info("WORDS")
    raise ValueError("boom")
"""

MANIFEST = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: default, labels: {x: '1'}}\n"


@pytest.fixture
def said(tmp_path):
    """Return a function that runs an operator with extra logging code and returns its stderr."""

    def run(at_import="", at_start="pass", in_handler="pass", options=()):
        source = HANDLERS.format(at_import=at_import, at_start=at_start, in_handler=in_handler)
        (tmp_path / "handlers.py").write_text(source)
        (tmp_path / "cm.yaml").write_text(MANIFEST)
        (tmp_path / "logging.ini").write_text(FILE)
        (tmp_path / "later.py").write_text(f"import logging.config\nlogging.config.dictConfig({CONFIG % 'INFO'})\n")
        command = [sys.executable, "-m", "opkit", "run", "handlers.py", "--embedded", "--apply", "cm.yaml"]
        environment = {key: value for key, value in os.environ.items() if key != "KUBECONFIG"}
        done = subprocess.run(
            [*command, "--until-idle", *options],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=60,
        )
        return done.stderr

    return run


@pytest.mark.parametrize(
    "where",
    [
        pytest.param({}, id="nowhere"),
        pytest.param({"at_import": f"logging.config.dictConfig({CONFIG % 'INFO'})"}, id="at-import"),
        pytest.param({"at_start": f"logging.config.dictConfig({CONFIG % 'INFO'})"}, id="at-start"),
        pytest.param({"in_handler": "import later"}, id="imported-later"),
        pytest.param({"at_import": "logging.config.fileConfig('logging.ini')"}, id="file"),
        pytest.param({"at_start": "logging.config.fileConfig('logging.ini')"}, id="file-at-start"),
        pytest.param({"at_import": "logging.basicConfig(force=True, level='INFO')"}, id="basic"),
    ],
)
@pytest.mark.full(keep=1)
def test_each_line_is_logged_once_however_logging_is_configured(said, where):
    text = said(**where)
    assert text.count("WORDS") == 1 and text.count("go failed (attempt 1): ValueError: boom") == 1


def test_handler_and_opkit_lines_share_the_run_fields(said):
    lines = [json.loads(line) for line in said(options=["--log-format", "json"]).splitlines() if line[:1] == "{"]
    own, failed, *_ = (line for line in lines if "object" in line)
    assert (own["message"], failed["message"]) == ("WORDS", "go failed (attempt 1): ValueError: boom")
    fields = ("controller", "run", "attempt", "object")
    assert [own[field] for field in fields] == [failed[field] for field in fields]
    assert own["controller"] == "go" and own["attempt"] == 1 and re.fullmatch("[0-9a-f]{12}", own["run"])


def test_the_prefix_of_a_json_message_names_the_kind(said):
    text = said(options=["--log-format", "json", "--log-prefix"])
    messages = [json.loads(line)["message"] for line in text.splitlines() if line[:1] == "{"]
    assert "ConfigMap [default/a] WORDS" in messages


@pytest.mark.full
def test_cache_sync_is_logged_with_the_resources(said):
    assert "Caches synced: configmaps (1)." in said()


def test_user_log_level_is_respected(said):
    text = said(at_import=f"logging.config.dictConfig({CONFIG % 'WARNING'})")
    assert "WORDS" not in text and "boom" in text


@pytest.mark.full
def test_level_of_the_opkit_logger_can_silence_it(said):
    text = said(at_start="logging.getLogger('opkit').setLevel(logging.CRITICAL)")
    assert "WORDS" not in text and "boom" not in text


@pytest.mark.full
def test_list_of_opkit_loggers_is_complete():
    """The list protects loggers from being disabled, including those that are created later."""
    names = set()
    for path in Path(opkit.__file__).parent.rglob("*.py"):
        module = ".".join(["opkit", *path.relative_to(Path(opkit.__file__).parent).with_suffix("").parts])
        for node in ast.walk(ast.parse(path.read_text())):
            if (
                isinstance(node, ast.Call)
                and ast.unparse(node.func).endswith(("getLogger", "get_logger"))
                and node.args
            ):
                name = node.args[0]
                names.add(name.value if isinstance(name, ast.Constant) else module if name.id == "__name__" else None)
    assert {name for name in names if name and name.startswith("opkit")} <= set(logs._OPKIT_LOGGERS)


def test_explicitly_disabled_logger_stays_disabled(said):
    config = (CONFIG % "INFO").replace("{", "{'disable_existing_loggers': False, ", 1)
    text = said(at_start=f"logging.getLogger('opkit.objects').disabled = True; logging.config.dictConfig({config})")
    assert "WORDS" not in text and "Caches synced" in text


@pytest.mark.parametrize(
    ("log_format", "said"),
    [
        ("plain", r"2 words"),
        ("full", r"\[\S+ \S+\] 2 opkit\.run +\[WARNING \] words"),
        ("json", r'\{.*"process": 2.*\}'),
    ],
)
def test_each_log_format_includes_the_process_number(capsys, log_format, said):
    logs.configure(log_format=logs.LogFormat(log_format), process=2)
    logging.getLogger("opkit.run").warning("words")
    assert re.fullmatch(said, capsys.readouterr().err.strip())
