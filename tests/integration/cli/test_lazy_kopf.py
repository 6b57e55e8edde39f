"""Test that kopf works as usual if opkit has imported it, although its imports of client libraries are postponed."""

import os
import subprocess
import sys
import textwrap

import pytest

from opkit.testing import EmbeddedCluster

LIBRARIES = ("kubernetes", "kubernetes_asyncio", "pykube")

OWNER = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "owner", "namespace": "shop", "uid": "1"}}

OPKIT_FIRST = "import opkit._client.remote, kopf"
KOPF_FIRST = "import kopf, opkit._client.remote"


@pytest.fixture
def python(tmp_path):
    """Return a function that runs code in a process in which only some client libraries are installed."""

    def run(*parts, installed=LIBRARIES, **environment):
        hiding = f"import sys; sys.modules.update(dict.fromkeys({sorted(set(LIBRARIES) - set(installed))}))"
        code = "\n".join([hiding, *map(textwrap.dedent, parts)])
        environment = {**os.environ, **environment}
        done = subprocess.run(
            [sys.executable, "-c", code], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=120
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.split()

    return run


@pytest.mark.parametrize(
    ("imports", "library"), [*((OPKIT_FIRST, one) for one in (*LIBRARIES, None)), (KOPF_FIRST, "kubernetes")]
)
@pytest.mark.full(keep=2)
def test_helpers_edit_the_models_of_the_installed_library(python, imports, library):
    model = f"from {library}.client import V1Pod; child = V1Pod()", "child.metadata.to_dict()"
    pykube = "import pykube; child = pykube.Pod(None, {})", "child.obj['metadata']"
    create, metadata = {None: ("child = {}", "child['metadata']"), "pykube": pykube}.get(library, model)
    printed = python(
        imports,
        create,
        f"""
        kopf.adopt(child, owner={OWNER})
        kopf.label(child, {{"tier": "web"}})
        metadata = {metadata}
        (reference,) = metadata.get("ownerReferences") or metadata["owner_references"]
        print(metadata["namespace"], metadata["labels"]["tier"], reference["name"])
        """,
        installed=[library],
    )
    assert printed == ["shop", "web", "owner"]


@pytest.mark.parametrize(("login", "library"), [("login_via_client", "kubernetes"), ("login_via_pykube", "pykube")])
@pytest.mark.parametrize("is_installed", [True, False])
@pytest.mark.full(keep=2)
def test_logins_use_their_library_if_it_is_installed(python, login, library, is_installed):
    code = f"""
        import logging
        info = kopf.{login}(logger=logging.root, settings=kopf.OperatorSettings())
        print(info and info.server.rpartition("/")[0])  # the path is the token
    """
    with EmbeddedCluster() as cluster:
        printed = python(OPKIT_FIRST, code, installed=[library] * is_installed, KUBECONFIG=str(cluster.kubeconfig))
        assert printed == [cluster.url if is_installed else "None"]


def test_the_imports_of_other_modules_are_unchanged(python, tmp_path):
    (tmp_path / "eager.py").write_text("print('eager')")
    (tmp_path / "postponed.py").write_text("print('postponed')")
    printed = python(
        "own = lambda *_: True; sys.set_lazy_imports_filter(own)",
        OPKIT_FIRST,
        "import eager",
        "lazy import postponed",
        "print(sys.get_lazy_imports(), sys.get_lazy_imports_filter() is own)",
    )
    assert printed == ["eager", "normal", "True"]


def test_hosted_handlers_run(python):
    code = """
        import asyncio, kubernetes, opkit

        @kopf.on.event("namespaces", when=lambda name, **_: name == "default")
        async def adopt(**_):
            child = kubernetes.client.V1Pod()
            kopf.adopt(child)
            print(child.metadata.owner_references[0].name)
            operator.stop()

        registry = opkit.Registry()
        registry.add_kopf_handlers()
        operator = opkit.Operator(registry=registry)
        operator.settings.kopf.peering.standalone = True
        asyncio.run(operator.run())
    """
    with EmbeddedCluster() as cluster:
        assert python(OPKIT_FIRST, code, KUBECONFIG=str(cluster.kubeconfig)) == ["default"]
