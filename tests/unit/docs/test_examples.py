"""Run the examples in the docstrings of the public API."""

import inspect
import re
import runpy
import sys
import textwrap

import pytest

import opkit
from tests.support import ROOT

from .blocks import run_block

REFERENCE = runpy.run_path(str(ROOT / "docs/site/reference.py"))
PATHS = dict.fromkeys(map(REFERENCE["first_path"], REFERENCE["exports"]()))
DOCSTRINGS = {path: REFERENCE["docstrings"](path) for path in PATHS}
DOCSTRINGS |= {name: [sys.modules[name].__doc__] for name in sorted({path.rpartition(".")[0] for path in PATHS})}
EXAMPLES = [
    pytest.param(textwrap.dedent(code), id=path)
    for path, texts in DOCSTRINGS.items()
    for code in re.findall(r"```python\n(.*?) *```", "\n".join(texts), re.DOTALL)
]
HANDLERS = """
import opkit

@opkit.reconcile("example.com", "v1", "webapps")
async def reconcile(webapp, spec, cluster, patch):
    pod = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    body = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": webapp.name}}
    body["spec"] = {"replicas": spec["replicas"], "selector": {"matchLabels": {"a": "b"}}, "template": pod}
    await cluster.apply(body, owner=webapp, force=True)
    patch.status["replicas"] = spec["replicas"]
"""


@pytest.mark.parametrize("source", EXAMPLES)
def test_the_example_runs(source, request, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "handlers.py").write_text(HANDLERS)
    namespace = {"opkit": opkit, "__name__": __name__}
    with opkit.Registry().as_default() as registry:
        run_block(source, namespace)
    if "@opkit.reconcile" in source and "registry=" not in source:
        registry.compile()
    for name, test in namespace.items():
        fixtures = inspect.signature(test).parameters if name.startswith("test_") else ()
        if {"event_injector", "replicas"} & set(fixtures):
            test(**{fixture: request.getfixturevalue(fixture) for fixture in fixtures})
