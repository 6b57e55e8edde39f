"""Run the code blocks in the documentation, and check its links."""

import functools
import inspect
import re
import runpy

import kopf
import pytest

import opkit
from opkit._registry.loader import kopf_handlers
from opkit.testing import FakeEventInjector
from tests.support import ROOT
from tests.support.transcripts import FILE_NAME, code_blocks

from .blocks import run_block

DOCUMENTS = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md"))]
READMES = [ROOT / "benchmarks/README.md", *sorted(ROOT.glob("samples/*/README.md"))]
REFERENCE = runpy.run_path(str(ROOT / "docs/site/reference.py"))


def blocks(path):
    """Yield the Python blocks of a document, with their line numbers as test IDs."""
    # test_examples.py runs the generated blocks, which come from docstrings.
    text = REFERENCE["GENERATED"].sub(lambda block: "\n" * block[0].count("\n"), path.read_text())
    for block in code_blocks(text):
        if block.language == "python":
            yield pytest.param(block.text, id=f"{path.name}:{block.line}")


# tests/e2e/manual runs the blocks that are whole files.
BLOCKS = [block for path in DOCUMENTS for block in blocks(path) if not FILE_NAME.match(block.values[0])]
TESTS = [block for block in BLOCKS if re.search(r"^def test_", block.values[0], re.MULTILINE)]
DECLARATIONS = [block for block in BLOCKS if "@opkit." in block.values[0]]


@pytest.mark.parametrize("source", TESTS)
def test_documented_tests_pass(source, event_injector, replicas, mocker, monkeypatch):
    monkeypatch.chdir(ROOT)
    namespace = {"FakeEventInjector": FakeEventInjector}
    run_block(source, namespace)
    fixtures = {"event_injector": event_injector, "replicas": replicas, "mocker": mocker, "monkeypatch": monkeypatch}
    (test,) = [value for name, value in namespace.items() if name.startswith("test_")]
    test(**{name: fixtures[name] for name in inspect.signature(test).parameters})


@pytest.mark.parametrize("source", DECLARATIONS)
def test_documented_handlers_compile(source):
    with opkit.Registry().as_default() as registry, kopf_handlers.isolated():
        run_block(source, {"opkit": opkit, "kopf": kopf})
        if any("of=" in line for line in source.splitlines()) and "@opkit.reconcile" not in source:
            opkit.reconcile("example.com", "v1", "webapps")(lambda webapp: None)
        if ("@opkit.filter" in source or "@opkit.reconcile" in source) and "opkit.Registry()" not in source:
            registry.compile()


@functools.cache
def anchors(path):
    """Return the anchors that GitHub gives to a document's headings, and its explicit ones."""
    text = re.sub(r"^```.*?^```$", "", path.read_text(), flags=re.MULTILINE | re.DOTALL)
    headings = re.findall(r"^#+ \[?(.*?)(?:\]\(.*\))?$", text, re.MULTILINE)
    found = {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}
    return found | set(re.findall(r'<a id="(.*?)">', text))


@pytest.mark.parametrize("path", DOCUMENTS + READMES, ids=lambda path: str(path.relative_to(ROOT)))
def test_relative_links_resolve(path):
    for file, anchor in re.findall(r"\]\(([\w./-]*)(?:#([\w.-]+))?\)", path.read_text()):
        target = path.parent / file if file else path
        assert target.exists(), file
        assert not anchor or anchor in anchors(target.resolve()), f"{file}#{anchor}"
