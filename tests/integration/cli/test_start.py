"""Test that startup imports only the modules that the handlers and options need."""

import os
import subprocess
import sys
import threading

import pytest

from opkit.testing import EmbeddedCluster

HANDLERS = """
import opkit

@opkit.reconcile("v1", "configmaps")
async def keep(body):
    ...
"""

APPLYING_HANDLERS = """
import opkit

@opkit.startup()
def configure(settings):
    settings.name = "keeper"

@opkit.reconcile("v1", "namespaces", owns=["configmaps"])
async def keep(name, cluster):
    child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": name}, "data": {"a": "b"}}
    await cluster.sync([child])
"""

LIBRARIES = {
    "asyncpg",
    "jsonpatch",
    "kubernetes",
    "kubernetes_asyncio",
    "multiprocessing",
    "prometheus_client",
    "pydantic",
    "pykube",
    "pytest",
    "re2",
    "redis",
}

IMPORTED_BY_KOPF = {"jsonpatch"}

# Each entry includes its submodules.
OPTIONAL_MODULES = {
    "opkit._apiserver",
    "opkit.shared_queue",
    "opkit._cli.until_idle",
    "opkit._runtime.kopf",
    "opkit._registry.predicates.kopf_state",
    "opkit._runtime.manager.cached_shards",
    "opkit._runtime.manager.handover",
    "opkit._leaderelection.custom",
    "opkit._leaderelection.election",
    "opkit._leaderelection.shard_ownership",
    "opkit._sharedqueue.shared_queue",
    "opkit._sharedqueue.backend",
    "opkit._sharedqueue.queue_client",
    "opkit._generate.image",
    "opkit._generate.manifests",
    "opkit._generate.rbac",
    "opkit._endpoints.health",
    "opkit._leaderelection.election_loop",
    "opkit._leaderelection.elector",
    "opkit._leaderelection.lease_lock",
    "opkit._core.sharding",
    "opkit._leaderelection.shard_elector",
    "opkit._endpoints.metrics",
    "opkit._endpoints.dashboard",
    "opkit._cli.supervisor.worker",
    "opkit._generate.scaffold",
    "opkit._crd.columns",
    "opkit._crd.builder",
    "opkit._crd.models",
    "opkit._endpoints.status.state",
    "opkit.testing",
    "opkit._endpoints.trigger_server",
    "opkit._endpoints.webhooks",
}


@pytest.fixture(scope="module")
def handlers(tmp_path_factory):
    """Return a folder with a minimal handler module."""
    folder = tmp_path_factory.mktemp("start")
    (folder / "handlers.py").write_text(HANDLERS)
    return folder


def command(*arguments):
    """Return an opkit command that logs every import."""
    return [sys.executable, "-X", "importtime", "-m", "opkit", *arguments]


def loaded(log):
    """Return the imported modules and their parent packages."""
    names = {line.rpartition("|")[2].strip() for line in log.splitlines() if line.startswith("import time:")}
    assert "opkit._registry.plan.compiler" in names
    return names | {name[:at] for name in names for at, sign in enumerate(name) if sign == "."}


@pytest.fixture(scope="module")
def loaded_by_run(handlers):
    """Return the modules that `opkit run` has imported by its first list request."""
    asked = threading.Event()
    with EmbeddedCluster() as cluster, (handlers / "imports.log").open("w") as log:
        take = cluster.faults.take

        def note(verb, resource, subresource=None):
            if (verb, resource) == ("list", "configmaps"):
                asked.set()
            return take(verb, resource, subresource)

        cluster.faults.take = note
        environment = {**os.environ, "KUBECONFIG": str(cluster.kubeconfig)}
        process = subprocess.Popen(command("run", "handlers.py"), cwd=handlers, env=environment, stderr=log)
        try:
            assert asked.wait(60), (handlers / "imports.log").read_text()
            return loaded((handlers / "imports.log").read_text())
        finally:
            process.kill()
            process.wait()


def test_check_imports_no_runtime_or_client(handlers):
    result = subprocess.run(command("check", "handlers.py"), cwd=handlers, check=True, capture_output=True, text=True)
    unwanted = LIBRARIES | OPTIONAL_MODULES | {"aiohttp", "asyncio", "kopf", "opkit._runtime", "yaml"}
    unwanted -= {"opkit._generate.image", "opkit._generate.rbac"}  # for the project
    assert sorted(loaded(result.stderr) & unwanted) == []


def test_the_pytest_plugin_and_the_injector_do_not_import_kopf(handlers):
    (handlers / "test_it.py").write_text(
        "import sys\n"
        "def test_it(event_injector):\n"
        "    op = event_injector('handlers.py')\n"
        "    op.add('configmaps', 'a')\n"
        "    op.drain()\n"
        "    assert 'kopf' not in sys.modules\n"
    )
    result = subprocess.run([sys.executable, "-m", "pytest"], cwd=handlers, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout


def test_importing_kopf_does_not_run_files_beside_the_handlers(tmp_path):
    (tmp_path / "handlers.py").write_text(f"from http import OWN\n{HANDLERS}")
    (tmp_path / "http.py").write_text("OWN = 1")
    for name in ("kopf", "kubernetes", "pykube"):
        (tmp_path / f"{name}.py").write_text(f"raise SystemExit('{name}.py ran')")
    with EmbeddedCluster() as cluster:
        arguments = [sys.executable, "-P", "-m", "opkit", "run", "--kubeconfig", cluster.kubeconfig, "--until-idle"]
        result = subprocess.run(arguments, cwd=tmp_path, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr


def test_run_does_not_import_unused_optional_modules(loaded_by_run):
    assert "opkit._runtime.cache.reflector" in loaded_by_run
    assert sorted(loaded_by_run & OPTIONAL_MODULES) == []


@pytest.mark.full
def test_skipping_an_apply_does_not_import_the_simulated_server(tmp_path):
    (tmp_path / "handlers.py").write_text(APPLYING_HANDLERS)
    with EmbeddedCluster() as cluster:
        arguments = command("run", "handlers.py", "--kubeconfig", cluster.kubeconfig, "--until-idle")
        for _ in range(2):  # the second process finds the children in its cache
            result = subprocess.run(arguments, cwd=tmp_path, capture_output=True, text=True, timeout=60)
            assert result.returncode == 0, result.stderr
    assert "opkit._kubemodel.field_rules" in loaded(result.stderr)
    assert "opkit._apiserver" not in loaded(result.stderr)


@pytest.mark.parametrize("library", sorted(LIBRARIES - IMPORTED_BY_KOPF))
def test_run_does_not_import_unused_libraries(loaded_by_run, library):
    """Each takes longer to import than all required opkit modules."""
    assert library not in loaded_by_run
