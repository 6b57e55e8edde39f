"""Test that a running operator serves only the namespaces in kopf's environment variables."""

import os
import subprocess
import sys

import yaml

HANDLERS = """
import opkit
from shop import LABEL

@opkit.reconcile("v1", "configmaps")
def claim(namespace):
    print(LABEL, namespace)
"""


def test_other_namespaces_are_left_alone(write, folder):
    objects = []
    for name in ("mine", "theirs"):
        objects.append({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        objects.append({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one", "namespace": name}})
    write({"objects.yaml": yaml.safe_dump_all(objects), "shop/__init__.py": "LABEL = 'claimed in'"}, shop=HANDLERS)
    command = [sys.executable, "-m", "opkit", "run", "shop.py", "--embedded", "--apply=objects.yaml", "--until-idle"]
    environment = {**os.environ, "KOPF_RUN_NAMESPACES": "mine"}
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=100)
    assert "claimed in mine" in result.stdout and "claimed in theirs" not in result.stdout, result.stderr
