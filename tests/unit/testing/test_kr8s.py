"""Test that kr8s reaches the simulated cluster in virtual time, and no other cluster."""

import gc
import subprocess
import sys
import textwrap

import kr8s
import pytest

from opkit._registry.loader.errors import LoadError

pytestmark = pytest.mark.usefixtures("decoy")

PRELUDE = """
    import concurrent.futures, kopf, kr8s, kr8s.asyncio
    from kr8s import objects
    from kr8s.asyncio import objects as aio

    def body(name):
        return {"metadata": {"name": name}, "data": {"a": "1"}}

    def create(name, api=None):
        objects.ConfigMap(body(name), api=api).create()
"""
SYNC = "@kopf.on.create(*THINGS)\ndef created(name, **_):\n"
ASYNC = "@kopf.on.create(*THINGS)\nasync def created(name, **_):\n"
CREATE = {
    "sync": SYNC + "    create(name)",
    "async": ASYNC + "    await (await aio.ConfigMap(body(name))).create()",
    "blocking in async": ASYNC + "    create(name)",
}
ELSEWHERE = {
    "import": "api = kr8s.api()\n" + SYNC + "    create(name, api)",
    "async at import": "api = asyncio.run(kr8s.asyncio.api())\n"
    + ASYNC
    + "    await api.create([aio.ConfigMap(body(name), api=api)])",
    "own thread": SYNC + "    with concurrent.futures.ThreadPoolExecutor() as pool: pool.submit(create, name).result()",
    "context": SYNC + "    create(name, kr8s.api(kubeconfig='~/.kube/config', context='production'))",
    "another kubeconfig": ASYNC
    + "    await aio.ConfigMap(body(name), api=await kr8s.asyncio.api(kubeconfig=notes[0])).create()",
    "opkit": "@opkit.reconcile(*THINGS)\ndef created(name):\n"
    "    if not objects.ConfigMap(body(name)).exists(): create(name)",
}


@pytest.fixture
def start(event_injector, handlers, monkeypatch, decoy):
    def start(*parts):
        if "@kopf" not in "".join(parts):
            monkeypatch.delenv("KUBECONFIG")  # without kopf handlers, the test's kubeconfig would be used
        op = event_injector(handlers(PRELUDE, *parts))
        return op, op.add("things", "a")

    return start


def configmaps(op):
    return sorted(one["metadata"]["name"] for one in op.list("configmaps"))


def outcomes(op):
    return [(type(call.error).__name__ if call.error else "", round(call.duration, 3)) for call in op.calls("created")]


@pytest.mark.parametrize("source", [*CREATE.values(), *ELSEWHERE.values()], ids=[*CREATE, *ELSEWHERE])
@pytest.mark.full(keep=2)
def test_kr8s_reaches_the_simulated_cluster(start, notes, decoy, source):
    notes.append(decoy)
    op, _ = start(source)
    op.settle()
    op.restart(kill=True)
    op.add("things", "b")
    op.settle()
    assert [call.error for call in op.calls() if call.error] == []
    assert configmaps(op) == ["a", "b"]
    assert [write.verb for write in op.writes(("configmaps", "b"))] == ["create"]


@pytest.mark.full
@pytest.mark.parametrize("handler", [SYNC, ASYNC], ids=["sync", "async"])
def test_blocking_calls_read_and_write(start, notes, handler):
    source = """
    create("one"); create("two")
    one = objects.ConfigMap.get("one")
    one.patch({"data": {"a": "2"}})
    objects.ConfigMap.get("two").delete()
    notes.extend((each.name, each.data.a) for each in kr8s.get("cm"))
    notes.extend(each.name for each in kr8s.get("things", namespace=kr8s.ALL))
    objects.new_class("Thing", "example.com/v1", asyncio=False).get(name).label(seen="yes")
    """
    op, thing = start(handler + source)
    op.settle()
    assert notes == [("one", "2"), "a"]
    assert op.get(thing)["metadata"]["labels"] == {"seen": "yes"}


def test_blocking_and_async_apis_are_cached_apart(start, notes):
    source = """
    notes.append(await asyncio.to_thread(kr8s.api) is api)
    notes.append([one.name async for one in kr8s.asyncio.get("things")])
    """
    op, _ = start("api = kr8s.api(namespace='other')\n", ASYNC + source)
    op.settle()
    assert notes == [True, ["a"]]


@pytest.mark.parametrize("where", CREATE)
@pytest.mark.full(keep=1)
def test_requests_meet_faults(start, where):
    op, _ = start(CREATE[where])
    op.fail("create", "configmaps").times(4, status=403).unreachable().reply_lost()  # kr8s retries a 403 three times
    op.advance(200)
    assert [name for name, _ in outcomes(op)] == ["ServerError", "ConnectError", "ConnectError", "ServerError"]
    assert [op.calls()[index].error.response.status_code for index in (0, 3)] == [403, 409]


def test_a_delay_takes_virtual_time_and_meets_the_timeout(start):
    op, _ = start("api = kr8s.api()\napi.timeout = 10\n", CREATE["sync"])
    op.fail("create", "configmaps").delay(30).once()
    op.fail("create", "configmaps").delay(4)
    op.settle()
    assert outcomes(op) == [("APITimeoutError", 10), ("", 4)]


@pytest.mark.parametrize(
    "source",
    [
        SYNC + "    try: time.sleep(10)\n    finally: create(name)",
        ASYNC + "    try: await asyncio.sleep(10)\n    finally: await (await aio.ConfigMap(body(name))).create()",
    ],
    ids=["sync", "async"],
)
def test_a_killed_process_cannot_write(start, source):
    op, _ = start(source)
    op.advance(1)
    op.restart(kill=True)
    assert configmaps(op) == []
    op.settle()
    assert configmaps(op) == ["a"]


@pytest.mark.parametrize(
    "source",
    [
        SYNC + "    objects.Job.get('j').wait('condition=Complete', timeout=100)",
        ASYNC + "    await (await aio.Job.get('j')).wait('condition=Complete', timeout=100)",
    ],
    ids=["sync", "async"],
)
@pytest.mark.full(keep=1)
def test_wait_follows_virtual_time(start, source):
    op, _ = start(source)
    pod = {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}
    job = op.add("jobs", "j", spec={"template": {"spec": pod}})
    op.advance(30)
    op.restart(kill=True)
    op.advance(180)
    op.make_ready(job)
    op.drain()
    assert outcomes(op)[1:] == [("TimeoutError", 100), ("", 20)]


@pytest.mark.parametrize(
    ("source", "duration"),
    [
        (SYNC + "    objects.Pod.get('missing')", 2.5),
        (SYNC + "    objects.new_class('Unknown', 'example.org/v1', asyncio=False).get('missing')", 2),
        (ASYNC + "    objects.Pod.get('missing')", 0),
    ],
    ids=["object", "kind", "blocking in async"],
)
@pytest.mark.full(keep=1)
def test_get_gives_up_in_virtual_time(start, source, duration):
    op, _ = start(source)
    op.advance(10)
    assert outcomes(op) == [("NotFoundError", duration)]


@pytest.mark.parametrize(
    "source",
    [
        "def daemon(**_):\n    for _, one in kr8s.watch('secrets'): notes.append(one.name)",
        "async def daemon(**_):\n    async for _, one in kr8s.asyncio.watch('secrets'): notes.append(one.name)",
    ],
    ids=["sync", "async"],
)
def test_a_daemon_can_watch(start, notes, source):
    op, _ = start("@kopf.daemon(*THINGS, cancellation_timeout=1)\n" + source)
    op.add("secrets", "old")
    op.advance(100)
    op.add("secrets", "new")
    op.drain()
    assert notes == ["old", "new"]


def test_replicas_use_their_own_connections(replicas, handlers):
    group = replicas(handlers(PRELUDE, "api = kr8s.api()\n", CREATE["sync"]), n=2)
    group.add("things", "a")
    group.settle()
    group.leader.kill()
    group.add("things", "b")
    group.advance(60)
    assert configmaps(group) == ["a", "b"]


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("list(kr8s.watch('namespaces'))", "can't watch namespaces with a blocking"),
        ("objects.Pod.get('missing', timeout=3600)", "can't wait with a blocking kr8s call"),
        ("async with (await kr8s.asyncio.api()).open_websocket(url='pods/p/exec'): pass", "has no exec"),
    ],
    ids=["watch", "poll", "exec"],
)
@pytest.mark.full(keep=1)
def test_an_impossible_request_says_why(start, call, message):
    op, _ = start(f"{ASYNC}    {call}\n")
    op.drain()
    assert message in str(op.calls()[0].error)


def test_modules_cannot_write_while_they_are_imported(start):
    with pytest.raises(LoadError, match="move the call to a startup handler"):
        start('create("early")\n', CREATE["sync"])


def test_nothing_is_kept_from_another_injector(start, notes, request):
    def state():
        owners = (kr8s.asyncio.Api, kr8s._auth.KubeAuth, kr8s._objects.APIObject, kr8s._async_utils)
        return [dict(vars(one)) for one in owners], dict(kr8s.asyncio.Api._instances)

    request.addfinalizer(gc.enable)
    gc.disable()
    before = state()
    source = SYNC + "    notes.append([one.name for one in kr8s.get('things')])\n"
    wrong = "objects.new_class('Thing', 'example.com/v1', asyncio=False, plural='others')\n"
    first, _ = start("api = kr8s.api(namespace='other')\n", wrong, source)
    first.drain()
    second, _ = start(source)
    second.drain()
    assert notes == [["a"]]
    assert state() == before


@pytest.mark.filterwarnings("ignore:Kubernetes version")
@pytest.mark.parametrize("kind", ["def", "async def"])
@pytest.mark.full(keep=1)
def test_without_kopf_handlers_a_test_can_choose_the_server(start, notes, embedded_cluster, kind):
    op, _ = start(f"""
        @opkit.reconcile(*THINGS)
        {kind} reconcile(name):
            api = kr8s.api(kubeconfig={str(embedded_cluster.kubeconfig)!r})
            create(name, api)
            notes.extend(one.name for one in api.get(objects.ConfigMap))
            notes.append(api)
    """)
    op.drain()
    assert ([call.error for call in op.calls()], notes[0], configmaps(op)) == ([None], "a", [])
    kr8s._async_utils.Portal().call(notes[1]._session.aclose)  # kr8s has no public way to close it


@pytest.mark.full
def test_an_api_from_before_the_test_does_not_reach_the_developers_cluster(tmp_path, embedded_cluster, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", str(embedded_cluster.kubeconfig))
    (tmp_path / "migrated.py").write_text(
        textwrap.dedent("""
            import kr8s, opkit

            api = kr8s.api()

            @opkit.reconcile("things")
            def reconcile(name):
                kr8s.objects.ConfigMap(name, api=api).create()
                kr8s.objects.ConfigMap("b").create()
        """)
    )
    script = """
        import migrated
        from opkit.testing import FakeEventInjector

        with FakeEventInjector(migrated) as op:
            op.fail("create", "configmaps").once(status=401)
            op.add("things", "a")
            op.drain()
            print(len(op.list("configmaps")), len(list(migrated.api.get("configmaps"))))
    """
    run = [sys.executable, "-c", textwrap.dedent(script)]
    result = subprocess.run(run, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.stdout.split() == ["2", "0"], result.stderr
