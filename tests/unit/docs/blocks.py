"""Run the code blocks of documents and docstrings."""

import re

import pytest

_MODEL_IMPORT = re.compile(r"^\s*from kubernetes\.client(\.models)? import [^\n(]*(\([^)]*)?\bV\d", re.MULTILINE)


def run_block(source, namespace):
    """Execute a code block, or skip the test if the block imports models that the installed client can't provide."""
    if _MODEL_IMPORT.search(source):
        pytest.importorskip("kubernetes", minversion="37")
    exec(compile(source, "<block>", "exec"), namespace)
