"""Test that the API clients which handlers create themselves reach the simulated cluster, and no other."""

import functools
import importlib
import os
import subprocess
import sys
import textwrap

import kopf
import kubernetes
import pykube
import pytest

from opkit._registry.loader.errors import LoadError

pytestmark = pytest.mark.usefixtures("decoy")

PRELUDE = """
    import kopf, kubernetes, pykube

    def core():
        return kubernetes.client.CoreV1Api()

    def create(client, name):
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "default"}}
        if isinstance(client, pykube.HTTPClient):
            pykube.ConfigMap(client, body).create()
        else:
            client.create_namespaced_config_map("default", body)
"""
CONNECT = {
    "no setup": "return core()",
    "kubeconfig": "kubernetes.config.load_kube_config(); return core()",
    "in cluster": "kubernetes.config.load_incluster_config(); return core()",
    "either": """
        try:
            kubernetes.config.load_incluster_config()
        except kubernetes.config.ConfigException:
            kubernetes.config.load_kube_config()
        return core()
    """,
    "new client": "return kubernetes.client.CoreV1Api(kubernetes.config.new_client_from_config())",
    "pykube from_env": "return pykube.HTTPClient(pykube.KubeConfig.from_env())",
    "pykube from_file": "return pykube.HTTPClient(pykube.KubeConfig.from_file())",
    "pykube in cluster": "return pykube.HTTPClient(pykube.KubeConfig.from_service_account())",
}
HANDLERS = {
    "sync": """
        @kopf.on.create(*THINGS)
        def created(name, **_):
            create(connect(), name)
    """,
    "async": """
        @kopf.on.create(*THINGS)
        async def created(name, **_):
            create(connect(), name)
    """,
    "import": """
        client = connect()

        @kopf.on.create(*THINGS)
        def created(name, **_):
            create(client, name)
    """,
    "startup": """
        @kopf.on.startup()
        def startup(memo, **_):
            memo.client = connect()

        @kopf.on.create(*THINGS)
        async def created(name, memo, **_):
            await asyncio.to_thread(create, memo.client, name)
    """,
    "daemon": """
        @kopf.daemon(*THINGS, errors=kopf.ErrorsMode.PERMANENT)
        def created(name, **_):
            if name not in notes:
                notes.append(name)
                create(connect(), name)
    """,
    "own thread": """
        import concurrent.futures

        @kopf.on.create(*THINGS)
        def created(name, **_):
            with concurrent.futures.ThreadPoolExecutor() as pool:
                pool.submit(create, connect(), name).result()
    """,
    "opkit beside kopf": """
        @opkit.reconcile(*THINGS)
        def created(name):
            if name not in notes:
                notes.append(name)
                create(connect(), name)

        @kopf.on.resume(*THINGS)
        def resumed(**_):
            pass
    """,
}
MIGRATED = """
    client = connect()

    @opkit.reconcile(*THINGS)
    def reconcile(name):
        create(client, name)
"""
LIBRARIES = pytest.mark.parametrize("how", ["kubeconfig", "pykube from_env"])


def connect(how):
    return "def connect():\n" + textwrap.indent(textwrap.dedent(CONNECT[how]), "    ") + "\n"


@pytest.fixture
def start(event_injector, handlers):
    def start(*parts):
        op = event_injector(handlers(PRELUDE, *parts))
        return op, op.add("things", "a")

    return start


def configmaps(op):
    return sorted(one["metadata"]["name"] for one in op.list("configmaps"))


@pytest.mark.parametrize("where", HANDLERS)
@pytest.mark.parametrize("how", CONNECT)
@pytest.mark.full(keep=2)
def test_a_client_reaches_the_simulated_cluster(start, how, where):
    op, _ = start(connect(how), HANDLERS[where])
    op.settle()
    op.restart(kill=True)
    op.add("things", "b")
    op.settle()
    assert [call.error for call in op.calls() if call.error] == []
    assert configmaps(op) == ["a", "b"]
    assert [write.verb for write in op.writes(("configmaps", "b"))] == ["create"]


@LIBRARIES
def test_a_client_from_before_the_test_is_redirected(event_injector, handlers, monkeypatch, request, how):
    path = handlers(PRELUDE, connect(how).replace("from_env", "from_file"), HANDLERS["import"], name="connected")
    monkeypatch.syspath_prepend(path.parent)
    request.addfinalizer(functools.partial(kopf.set_default_registry, kopf.get_default_registry()))
    kopf.set_default_registry(kopf.OperatorRegistry())
    module = importlib.import_module("connected")
    request.addfinalizer(lambda: sys.modules.pop("connected"))
    op = event_injector(module)
    op.add("things", "a")
    op.settle()
    assert configmaps(op) == ["a"]


def test_the_environment_and_the_defaults_are_restored(start, decoy):
    def state():
        rest = kubernetes.client.rest.RESTClientObject
        location = kubernetes.config.kube_config.KUBE_CONFIG_DEFAULT_LOCATION
        classes = (rest, kubernetes.client.Configuration, pykube.KubeConfig, pykube.http.KubernetesHTTPAdapter)
        attributes = [{name: one for name, one in vars(cls).items() if name[:2] != "__"} for cls in classes]
        return os.environ["KUBECONFIG"], location, list(sys.meta_path), attributes

    before = state()
    op, _ = start(connect("kubeconfig"), HANDLERS["import"])
    op.check_converges()
    assert configmaps(op) == ["a"]
    assert state() == before


@LIBRARIES
@pytest.mark.parametrize("where", ["sync", "async"])
@pytest.mark.full(keep=2)
def test_writes_meet_faults_and_wake_watches(start, how, where):
    watcher = '@opkit.reconcile("v1", "configmaps")\ndef reconcile(): pass\n'
    op, _ = start(connect(how), HANDLERS[where], watcher)
    op.fail("create", "configmaps").once(status=403).unreachable().reply_lost()
    op.advance(200)
    errors = [call.error for call in op.calls("created")]
    assert [getattr(error, "status", None) or getattr(error, "code", None) for error in errors] == [
        403,
        None,
        None,
        409,
    ]
    assert "the response was lost" in str(errors[2])
    assert [(call.name, call.at) for call in op.calls("reconcile")] == [("a", 120)]


def test_a_delay_takes_virtual_time_and_meets_the_clients_timeout(start):
    op, _ = start(connect("pykube from_env"), HANDLERS["sync"])
    op.fail("create", "configmaps").delay(30).once()
    op.fail("create", "configmaps").delay(4)
    op.settle()
    assert [(call.outcome, call.duration) for call in op.calls()] == [("failure", 10), ("success", 4)]
    assert "timed out" in str(op.calls()[0].error)


@LIBRARIES
@pytest.mark.parametrize("kind", ["def", "async def"])
@pytest.mark.full(keep=2)
def test_a_killed_process_cannot_write(start, notes, how, kind):
    source = f"""
        @kopf.on.create(*THINGS)
        {kind} created(name, **_):
            try:
                {"time.sleep(10)" if kind == "def" else "await asyncio.sleep(10)"}
            finally:
                notes.append("tried")
                create(connect(), name)
    """
    op, _ = start(connect(how), source)
    op.advance(1)
    op.restart(kill=True)
    assert (notes, configmaps(op)) == (["tried"], [])
    op.settle()
    assert configmaps(op) == ["a"]


@pytest.mark.parametrize("where", ["sync", "async"])
def test_a_partition_blocks_a_replicas_client(replicas, handlers, notes, where):
    source = f"""
        @kopf.timer(*THINGS, interval=2)
        {"async " * (where == "async")}def tick(**_):
            notes.append(len(notes))
            create(core(), f"c{{len(notes)}}")
    """
    group = replicas(handlers(PRELUDE, source), n=2)
    group.add("things", "a")
    group.settle()
    group.leader.cut()
    before, tries = configmaps(group), len(notes)
    group.advance(5)
    assert before and configmaps(group) == before and len(notes) > tries


@pytest.mark.full
@pytest.mark.parametrize(
    "events",
    [
        '(e["object"].metadata.name for e in kubernetes.watch.Watch().stream(core().list_secret_for_all_namespaces))',
        "(e.object.name for e in pykube.Secret.objects(pykube.HTTPClient(pykube.KubeConfig.from_env(), None)).watch())",
    ],
    ids=["kubernetes", "pykube"],
)
def test_a_daemon_can_watch(start, notes, events):
    op, _ = start(f"""
        @kopf.daemon(*THINGS)
        def daemon(**_):
            for name in {events}:
                notes.append(name)
    """)
    op.add("secrets", "old")
    op.settle()
    op.advance(100)
    op.add("secrets", "new")
    op.drain()
    assert notes == ["old", "new"]


def test_a_watch_ends_after_its_timeout(start):
    op, _ = start("""
        @kopf.on.create(*THINGS)
        def created(**_):
            return len(list(kubernetes.watch.Watch().stream(core().list_namespace, timeout_seconds=30)))
    """)
    op.settle()
    assert [(call.outcome, call.duration) for call in op.calls()] == [("success", 30)]


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("list(kubernetes.watch.Watch().stream(core().list_namespace))", "can't watch namespaces with a blocking"),
        ('kubernetes.stream.stream(core().connect_get_namespaced_pod_exec, "p", "default")', "has no exec"),
    ],
    ids=["watch", "exec"],
)
def test_an_impossible_request_says_why(start, call, message):
    op, _ = start(f"import kubernetes.stream\n@kopf.on.create(*THINGS)\nasync def created(**_): {call}\n")
    op.drain()
    assert message in str(op.calls()[0].error)


def test_modules_can_read_but_not_write_while_they_are_imported(start, notes):
    start("notes.append(kubernetes.client.VersionApi().get_code().major)\n", connect("no setup"), HANDLERS["sync"])
    assert notes == ["1"]
    with pytest.raises(LoadError, match="move the call to a startup handler"):
        start('create(core(), "early")\n', HANDLERS["sync"])


@pytest.mark.parametrize("kill", [False, True])
def test_modules_read_the_cluster_when_a_restart_imports_them(start, notes, kill):
    read = 'notes.append([item.metadata.name for item in core().list_namespaced_config_map("default").items])\n'
    op, _ = start(read, connect("no setup"), HANDLERS["sync"])
    op.settle()
    op.restart(kill=kill)
    assert notes == [[], [op.list("configmaps")[0].name]]


def test_a_client_corrects_a_guessed_kind(start):
    op, _ = start("""
        @kopf.on.event("example.com", "v1", "servicemonitors")
        def seen(**_):
            pass

        @kopf.on.create(*THINGS)
        def created(**_):
            body = {"apiVersion": "example.com/v1", "kind": "ServiceMonitor", "metadata": {"name": "m"}}
            kopf.adopt(body)
            api = kubernetes.client.CustomObjectsApi()
            api.create_namespaced_custom_object("example.com", "v1", "default", "servicemonitors", body)
    """)
    op.drain()
    assert [call.outcome for call in op.calls()] == ["success", "success"]


@pytest.mark.parametrize("setup", ["pass", "await config.load_kube_config()", "config.load_incluster_config()"])
@pytest.mark.full(keep=1)
def test_kubernetes_asyncio_works_in_memory(start, notes, setup):
    pytest.importorskip("kubernetes_asyncio")
    op, _ = start(f"""
        from kubernetes_asyncio import client, config, watch

        @kopf.on.startup()
        async def startup(**_):
            {setup}

        @kopf.on.create(*THINGS)
        async def created(name, **_):
            async with client.ApiClient() as api, watch.Watch() as watcher:
                core = client.CoreV1Api(api)
                await core.create_namespaced_config_map("default", {{"metadata": {{"name": name}}}})
                async for event in watcher.stream(core.list_namespaced_config_map, "default", timeout_seconds=20):
                    notes.append(event["object"].metadata.name)
    """)
    op.fail("create", "configmaps").once(status=403)
    op.advance(70)
    op.add("configmaps", "b")
    op.settle()
    assert [(call.outcome, call.duration) for call in op.calls()] == [("failure", 0), ("success", 20)]
    assert op.calls()[0].error.status == 403
    assert notes == ["a", "b"]


@pytest.mark.parametrize("annotation", ["kubernetes.client.ApiClient", "pykube.HTTPClient"])
def test_an_injected_client_uses_the_simulated_cluster(start, annotation):
    op, _ = start(f"""
        @opkit.reconcile(*THINGS)
        def reconcile(name, api: {annotation}):
            create(api if isinstance(api, pykube.HTTPClient) else kubernetes.client.CoreV1Api(api), name)
    """)
    op.settle()
    assert configmaps(op) == ["a"]


def test_an_injected_async_client_uses_the_simulated_cluster(start):
    pytest.importorskip("kubernetes_asyncio")
    op, _ = start("""
        from kubernetes_asyncio import client

        @opkit.reconcile(*THINGS)
        async def reconcile(name, api: client.ApiClient):
            async with api:
                await client.CoreV1Api(api).create_namespaced_config_map("default", {"metadata": {"name": name}})
    """)
    op.add("things", "b")
    op.settle()
    assert configmaps(op) == ["a", "b"]


@pytest.mark.rule("21.1")
def test_an_injected_async_client_redacts_errors_for_secrets(start):
    pytest.importorskip("kubernetes_asyncio")
    op, _ = start("""
        from kubernetes_asyncio import client

        @opkit.reconcile(*THINGS)
        async def reconcile(api: client.ApiClient):
            core = client.CoreV1Api(api)
            await core.create_namespaced_secret("default", {"metadata": {"name": "db"}, "data": {"a": "c3dvcmRmaXNo"}})
            await core.patch_namespaced_secret("db", "default", {"metadata": {"annotations": {"a": 1}}})
    """)
    op.drain()
    error = op.calls()[0].error
    assert error.status == 422 and "<redacted>" in str(error) and "c3dvcmRmaXNo" not in str(vars(error))


def test_without_kopf_handlers_a_test_can_choose_the_server(start, embedded_cluster, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", str(embedded_cluster.kubeconfig))
    op, _ = start(connect("pykube from_file"), MIGRATED)
    op.settle()
    api = pykube.HTTPClient(pykube.KubeConfig.from_file())
    assert [one.name for one in pykube.ConfigMap.objects(api)] == ["a"]
    assert configmaps(op) == []
    api.session.close()


@pytest.mark.parametrize("is_imported", [False, True])
@pytest.mark.full(keep=1)
@pytest.mark.full(keep=1)
def test_without_kopf_handlers_the_developers_cluster_is_not_used(tmp_path, decoy, is_imported):
    (tmp_path / "migrated.py").write_text(
        textwrap.dedent("""
            import kubernetes, opkit

            kubernetes.config.load_kube_config()
            core = kubernetes.client.CoreV1Api()

            @opkit.reconcile("things")
            def reconcile(name):
                import pykube

                core.create_namespaced_config_map("default", {"metadata": {"name": name}})
                api = pykube.HTTPClient(pykube.KubeConfig.from_file())
                pykube.ConfigMap(api, {"metadata": {"name": "b", "namespace": "default"}}).create()
        """)
    )
    script = f"""
        import sys
        from opkit.testing import FakeEventInjector
        {"import migrated" * is_imported}

        with FakeEventInjector("migrated.py") as op:
            op.add("things", "a")
            op.drain()
            print(len(op.list("configmaps")), "kopf" in sys.modules)
        print(sys.modules["kubernetes"].config.kube_config.KUBE_CONFIG_DEFAULT_LOCATION)
    """
    run = [sys.executable, "-c", textwrap.dedent(script)]
    result = subprocess.run(run, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.stdout.split() == ["2", "False", str(decoy)], result.stderr
