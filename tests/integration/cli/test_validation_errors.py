"""Test that the output of `opkit run` has validation errors without their input values."""

import json
import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.rule("21.1")

PASSWORD = "swordfish"
MODEL = """
import logging, os, opkit, pydantic

class Login(pydantic.BaseModel):
    password: str

    @pydantic.field_validator("password")
    def check(cls, value):
        raise ValueError(f"too weak: {value}")

def fail(**_):
    try:
        Login(password=os.environ["PASSWORD"])
    except ValueError as error:
        logging.getLogger("app").exception("bad: %s", error, extra={"details": error.errors(), "error": error})
        logging.getLogger("app").error({"details": error.errors()})
        raise

opkit.reconcile("configmaps", retry=opkit.Retry(attempts=1))(fail)
"""


@pytest.mark.full(keep=1)
@pytest.mark.parametrize("option", ["--log-format=json", "--log-format=plain", "--debug"])
@pytest.mark.parametrize(
    "statement",
    ["", "fail()", "opkit.startup()(fail)", "import kopf; kopf.on.startup(retries=1)(fail)"],
    ids=["reconcile", "import", "startup", "kopf startup"],
)
def test_logs_the_summary_and_the_last_error_omit_the_input(tmp_path, statement, option):
    (tmp_path / "handlers.py").write_text(MODEL + statement)
    (tmp_path / "app.json").write_text(json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}))
    command = [sys.executable, "-m", "opkit", "run", "handlers.py", "--embedded", "--apply=app.json", "--until-idle"]
    environment = os.environ | {"PASSWORD": PASSWORD, "KUBECONFIG": os.devnull}
    done = subprocess.run([*command, option], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=60)
    output = done.stdout + done.stderr
    assert "too weak: <redacted>" in output and "Logging error" not in output
    assert PASSWORD not in output
