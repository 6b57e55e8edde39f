"""Test the documented size limits: input above them is rejected, and input just below them works."""

import contextlib
import json
import os
import resource
import subprocess
import sys

import pytest

from opkit._files import limits
from opkit.testing import EmbeddedCluster
from tests.support.client import APPLY, JSON, JSON_PATCH, MERGE, Api

SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}
WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"
HANDLERS = """
import json
import os
import opkit

@opkit.reconcile("example.com", "v1", "widgets")
def reconcile(spec, patch):
    os.write(1, b"reconciled %d\\n" % len(json.dumps(dict(spec))))
    patch.status["copy"] = dict(spec) if "a" in spec else None
"""


def nested(levels):
    return '{"a":' * levels + "1" + "}" * levels


def widget(spec, name="one"):
    return f'{{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {{"name": "{name}"}}, "spec": {spec}}}'


def yaml_widget(spec, name="one"):
    return f"---\napiVersion: example.com/v1\nkind: Widget\nmetadata: {{name: {name}}}\nspec: {spec}\n"


def long_string(size):
    return f'{{"text": "{"x" * size}"}}'


def aliases(anchor, count):
    return f"{{first: &a {anchor}, rest: [{'*a,' * count}]}}"


def alias_tree(leaf, use="[{}]"):
    levels = [f"x{n}: &x{n} {use.format(', '.join([f'*x{n - 1}'] * 9))}" for n in range(1, 12)]
    return f"{{x0: &x0 {leaf}, {', '.join(levels)}}}"


ABOVE = {
    "file-size": (lambda: "#" * (limits.FILE_BYTES + 1), "limit of 64 MiB"),
    "object-size": (lambda: widget(long_string(limits.OBJECT_BYTES)), "limit of 1.5 MiB"),
    "json-depth": (lambda: widget(nested(limits.DEPTH)), "limit of 200 levels"),
    "json-depth-far": (lambda: widget(nested(1_000_000)), "limit of 200 levels"),
    "yaml-depth": (lambda: yaml_widget("[" * 1_000_000), "limit of 200 levels"),
    "alias-values": (lambda: yaml_widget(alias_tree("x")), "limit is 100,000 values"),
    "alias-bytes": (lambda: yaml_widget(alias_tree("x" * 100_000)), "limit is 16 MiB"),
    "merge-keys": (lambda: yaml_widget(alias_tree("{a: 1}", "{{k: {{<<: [{0}]}}, l: [{0}]}}")), "100,000 values"),
}
BELOW = {
    "file-size": (lambda: widget("{}").ljust(limits.FILE_BYTES), 1),
    "object-size": (lambda: widget(long_string(limits.OBJECT_BYTES - 1000)), 1),
    "json-depth": (lambda: widget(nested(limits.DEPTH - 2)) + widget(f'{{"b": {nested(limits.DEPTH - 2)}}}', "two"), 2),
    "yaml-depth": (lambda: yaml_widget(f"{{b: {'[' * (limits.DEPTH - 2)}{']' * (limits.DEPTH - 2)}}}"), 1),
    "alias-values": (lambda: yaml_widget(aliases(f"[{'1,' * 999}]", 100)), 1),
    "alias-bytes": (lambda: "".join(yaml_widget(aliases("x" * (limits.MIB // 4), 4), f"w{n}") for n in range(16)), 16),
}


def run(folder, *options):
    """Run an operator on the embedded server with 1 GB of address space."""
    (folder / "handlers.py").write_text(HANDLERS)
    command = [sys.executable, "-m", "opkit", "run", "handlers.py", "--embedded", "--until-idle", "--data", "state"]
    return subprocess.run(
        [*command, *options],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=120,
        env={**os.environ, "MALLOC_ARENA_MAX": "1"},  # glibc would reserve 64 MB of it for each thread
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_AS, (10**9, 10**9)),
    )


@pytest.mark.parametrize("case", ABOVE)
@pytest.mark.full(keep=2)
def test_a_file_above_a_limit_is_rejected_in_one_line(tmp_path, case):
    make, words = ABOVE[case]
    (tmp_path / "input.yaml").write_text(make())
    done = run(tmp_path, "--apply", "input.yaml")
    (line,) = done.stderr.splitlines()
    assert done.returncode != 0 and "input.yaml" in line and words in line


@pytest.mark.parametrize("case", BELOW)
@pytest.mark.full
def test_a_file_at_a_limit_is_applied_reconciled_saved_and_reloaded(tmp_path, case):
    make, count = BELOW[case]
    (tmp_path / "crd.json").write_text(json.dumps(CRD))
    (tmp_path / "input.yaml").write_text(make())
    first, second = run(tmp_path, "--apply", "crd.json", "--apply", "input.yaml"), run(tmp_path)
    for done in (first, second):
        assert done.returncode == 0 and "Traceback" not in done.stderr, done.stderr[-2000:]
    assert first.stdout.count("reconciled") >= count == second.stdout.count("reconciled")
    # The closing hint repeats each command's own arguments.
    before, after = (set(done.stdout.partition("To keep the operator")[0].splitlines()) for done in (first, second))
    assert before == after


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    (crd := tmp_path_factory.mktemp("crd") / "crd.json").write_text(json.dumps(CRD))
    with EmbeddedCluster([crd]) as server, contextlib.closing(Api(server.url, server.token)) as api:
        api.post(WIDGETS, widget("{}").encode()).ok()
        yield api


REQUESTS = {
    "create": ("POST", "?dryRun=All", JSON, lambda spec: widget(spec, "new")),
    "create-yaml": ("POST", "?dryRun=All", "application/yaml", lambda spec: yaml_widget(spec, "new")),
    "merge": ("PATCH", "/one", MERGE, widget),
    "apply": ("PATCH", "/one?fieldManager=tests&force=true", APPLY, yaml_widget),
    "json-patch": ("PATCH", "/one", JSON_PATCH, lambda spec: f'[{{"op": "add", "path": "/spec", "value": {spec}}}]'),
}


@pytest.mark.parametrize("case", REQUESTS)
def test_request_body_depth_is_limited(api, case):
    method, path, type, make = REQUESTS[case]

    def send(spec):
        return api.request(method, WIDGETS + path, make(spec).encode(), type=type)

    assert send(nested(limits.DEPTH - 1)).ok()["spec"] == json.loads(nested(limits.DEPTH - 1))
    for levels in (limits.DEPTH, 100_000):
        assert "limit of 200 levels" in send(nested(levels)).refused(400)["message"]


def test_an_object_at_the_depth_limit_can_be_sent_back_with_its_managed_fields(api):
    stored = api.post(WIDGETS, widget(nested(limits.DEPTH - 1), "deep").encode()).ok()
    assert stored["metadata"]["managedFields"]
    assert api.put(f"{WIDGETS}/deep", stored).ok() == stored


def test_a_crd_at_the_depth_limit_validates_its_objects(api):
    """Each level of an object takes two levels in its schema."""
    levels, schema = (limits.DEPTH - 6) // 2, {"type": "integer"}
    for _ in range(levels):
        schema = {"type": "object", "properties": {"a": schema}}
    crd = json.loads(json.dumps(CRD).replace("example.com", "deep.example.com"))
    crd["spec"]["versions"][0]["schema"] = {"openAPIV3Schema": schema}
    crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    api.patch(f"{crds}/{crd['metadata']['name']}", crd, type=APPLY, fieldManager="tests").ok()
    api.get("/openapi/v2").ok()
    body = {"apiVersion": "deep.example.com/v1", "kind": "Widget", "metadata": {"name": "one"}}
    path = WIDGETS.replace("example.com", "deep.example.com")
    api.post(path, body | json.loads(nested(levels).replace("1", "true"))).refused(422)
    api.post(path, body | json.loads(nested(levels))).ok()
