"""Test the option `production_rbac`."""

import re

import pytest

import opkit
from opkit._generate.rbac.usage import as_file
from opkit.testing import MissingPermission
from opkit.testing._requests.usage import REQUESTS

pytest_plugins = ["pytester"]

SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key"}}
GET = 'await cluster.get("secrets", "key", "default")'
READ = 'CoreV1Api().read_namespaced_secret("key", "default")'
RECONCILE = "@opkit.reconcile(*THINGS)\nasync def handle(cluster, name, spec):"
KOPF = "import kopf, kubernetes\n@kopf.on.create(*THINGS)\ndef handle(**_):"
LIBRARY = "import kubernetes\n@opkit.reconcile(*THINGS)\ndef handle():"
IDLE = "@opkit.reconcile(*THINGS)\ndef idle(): ...\n"


def catching(request, head=RECONCILE):
    """Return a handler that notes the status of a failed request, and goes on."""
    return f"{head}\n    try:\n        {request}\n    except Exception as error:\n        notes.append(error.status)\n"


@pytest.fixture
def run(event_injector, handlers, notes):
    """Return a function that runs handlers for one object, in a cluster with a Secret."""

    def run(*code, make=event_injector, namespace="default", **options):
        notes.clear()
        op = make(handlers(*code), production_rbac=True, **options)
        op.apply(SECRET)
        op.add("things", "a", namespace)
        op.settle()
        return op

    return run


@pytest.fixture
def project(tmp_path):
    return lambda options: (tmp_path / "pyproject.toml").write_text(f"[tool.opkit]\n{options}\n")


@pytest.fixture
def fix(run, notes):
    """Return a function that expects a denial, checks that the suggested line helps, and returns the message."""

    def fix(code, **options):
        with pytest.raises(MissingPermission) as failure:
            run(code, **options)
        assert set(notes) <= {403}
        (line,) = re.findall(r"@opkit\.rbac.*", str(failure.value))
        run(code.replace("@", f"{line}\n@", 1), **options)
        assert 403 not in notes
        return str(failure.value)

    return fix


def test_a_caught_denial_names_the_request_and_its_line(run, notes):
    with pytest.raises(MissingPermission) as failure:
        run(catching(GET))
    assert notes == [403]
    assert str(failure.value) == (
        'handlers.py:10: RBAC denies get secrets "key" in the namespace default; '
        'add @opkit.rbac("secrets", verbs=["get"])'
    )


SENDERS = {
    "retried": f"{RECONCILE}\n    {GET}",
    "task": catching(f"await asyncio.gather({GET.removeprefix('await ')})"),
    "synchronous": catching(GET.removeprefix("await "), RECONCILE.replace("async ", "")),
    "startup": f"import kubernetes\n{IDLE}@opkit.startup()\ndef start():\n    kubernetes.client.{READ}",
    "lease": "@opkit.validate(*THINGS)\nasync def check(cluster):\n    await asyncio.gather(cluster.list('leases'))",
    "webhook": f"@opkit.validate(*THINGS)\nasync def check(cluster):\n    {GET}",
    "library": catching(f"kubernetes.client.{READ}", LIBRARY),
    "blocking": catching(f"kubernetes.client.{READ}", f"import kubernetes\n{RECONCILE}"),
    "injected": catching(
        "kubernetes.client.CoreV1Api(api).list_node()", LIBRARY.replace("()", "(api: kubernetes.client.ApiClient)")
    ),
    "watch": catching(
        "list(kubernetes.watch.Watch().stream(kubernetes.client.CoreV1Api().list_node, timeout_seconds=1))", LIBRARY
    ),
    "import": f"import kubernetes\nkubernetes.client.CoreV1Api().list_node()\n{IDLE}",
    "kopf": catching(f"kubernetes.client.{READ}", KOPF),
    "subresource": catching('await cluster.patch("deployments", "a", None, {"spec": {}}, subresource="scale")'),
    "apply": catching(f"await cluster.apply({SECRET | {'metadata': {'name': 'new'}}})"),
}


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("fixture", ["event_injector", "replicas"])
@pytest.mark.parametrize("sender", SENDERS)
def test_the_suggested_line_allows_the_request(request, fix, sender, fixture):
    assert re.search(r"handlers\.py:\d+: ", fix(SENDERS[sender], make=request.getfixturevalue(fixture)))


def test_an_apply_needs_create_only_for_a_new_object_and_never_get(run, fix, notes):
    rule = 'opkit.rbac("secrets", verbs=["patch"])\n'
    run(rule, catching(f"await cluster.apply({SECRET}, owner=None)"))
    assert notes == []
    assert 'verbs=["create"]' in fix(rule + SENDERS["apply"])


def test_a_replace_with_copied_marks_needs_only_update(run, notes):
    copy = SECRET | {"metadata": {"name": "key", "annotations": {"opkit/external-id": "{}"}}}
    op = run('opkit.rbac("secrets", verbs=["update"])\n', catching(f"await cluster.replace({copy})"))
    op.add("things", "marked", annotations=copy["metadata"]["annotations"])
    op.settle()
    assert notes == []


def test_a_status_patch_of_a_deleted_object_needs_no_other_rule(project, run, tmp_path):
    project("observed = 'used.json'")
    (tmp_path / "used.json").write_text(as_file([("example.com", "things/status", "patch")]))
    op = run("@opkit.reconcile(*THINGS)\nasync def handle(patch):\n    patch.status['size'] = 1")
    with op.pause("handle"):
        thing = op.add("things", "b")
        op.drain()
        op.watch("things").hold()
        op.delete(thing)
    op.drain()


def test_names_limit_a_rule(run, fix):
    rule = 'opkit.rbac("secrets", verbs=["get", "list"], names=["key"])\n'
    run(rule, catching(f'{GET}; await cluster.list("secrets", field_selector="metadata.name=key")'))
    assert "list secrets at" in fix(rule + catching('await cluster.list("secrets", all_namespaces=True)'))


def test_the_projects_namespaces_get_roles(project, run, fix):
    project('watch-namespace = ["shop"]')
    rule = 'opkit.rbac("secrets", verbs=["get"])\n'
    run(rule, catching(GET))
    assert 'namespace="kube-system"' in fix(rule + catching(GET.replace("default", "kube-system")))


def test_an_object_in_a_watched_namespace_gets_no_role_in_default(project, fix):
    project('watch-namespace = ["shop"]')
    assert 'namespace="default"' in fix('opkit.rbac("secrets", verbs=["get"])\n' + catching(GET), namespace="shop")


@pytest.mark.full
def test_roles_allow_no_cluster_wide_list(run, fix):
    request = "kubernetes.client.CoreV1Api().list_secret_for_all_namespaces()"
    with pytest.raises(MissingPermission, match="name a namespace in the request"):
        run('opkit.rbac("secrets", verbs=["list"])\n', catching(request, LIBRARY), namespaces=["default"])
    assert "namespace=" not in fix(catching('await cluster.get("namespaces", "other")'), namespaces=["default"])


@pytest.mark.parametrize(
    ("options", "message"), [("nmae = 'a'", "unknown key 'nmae'"), ("observed = 'used.json'", "record it with")]
)
def test_unusable_project_options_are_explained(project, run, options, message):
    project(options)
    with pytest.raises(opkit.OpkitError, match=message):
        run(IDLE)


@pytest.mark.full
def test_kopf_handlers_can_be_recorded_and_then_run_with_the_record(project, run, notes, monkeypatch, tmp_path):
    with monkeypatch.context() as recording:
        recording.setattr(REQUESTS, "is_on", True)
        recording.setattr(REQUESTS, "seen", set())
        run(SENDERS["kopf"])
        (tmp_path / "used.json").write_text(as_file(REQUESTS.seen))
        with pytest.raises(MissingPermission):  # no record grants this
            run(catching(GET))
    project("observed = 'used.json'")
    run(SENDERS["kopf"])
    assert notes == []
    with pytest.raises(MissingPermission, match="record is out of date"):
        run(SENDERS["kopf"].replace("secret", "pod"))


def test_a_replay_is_checked(run, notes):
    op = run(catching(f"notes and {GET}"))
    notes.append("replaying")
    with pytest.raises(MissingPermission):
        op.check_converges()


@pytest.mark.full
def test_the_schema_check_reports_a_variants_request(event_injector, handlers):
    model = """
        import pydantic

        class Spec(pydantic.BaseModel):
            tls: bool = False

        @opkit.resource("things.v1.example.com")
        class Thing(opkit.Object):
            spec: Spec
    """
    op = event_injector(handlers(model, catching(f"spec['tls'] and {GET}")), production_rbac=True)
    with pytest.raises(AssertionError, match=r'@opkit.rbac\("secrets", verbs=\["get"\]\)'):
        op.check_schema({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}, "spec": {}})


@pytest.mark.full
def test_the_ini_option_applies_to_tests_and_to_the_fault_search(pytester):
    pytester.makeini("[pytest]\nopkit_production_rbac = true")
    pytester.makepyfile(
        handlers="""
        import opkit

        @opkit.rbac("pods", verbs=["list"])
        @opkit.reconcile("things.v1.example.com")
        async def reconcile(cluster, name):
            try:
                await cluster.list(name)
            except opkit.ApiError:
                await cluster.list("services")
        """,
        test_handlers="""
        import pytest

        def run(op, name):
            op.add("things", name)
            op.settle()

        def test_denied(event_injector):
            run(event_injector("handlers.py"), "secrets")

        def test_exempt(event_injector):
            run(event_injector("handlers.py", production_rbac=False), "secrets")

        @pytest.mark.opkit_faults
        def test_search(event_injector):
            run(event_injector("handlers.py"), "pods")
        """,
    )
    result = pytester.runpytest_subprocess("-p", "no:asyncio")
    result.assert_outcomes(passed=1, failed=2)
    result.stdout.fnmatch_lines(["*_ test_search _*", '*@opkit.rbac("services"*'])


def test_a_status_that_the_class_lacks_is_dropped_and_gets_no_403(event_injector):
    registry = opkit.Registry()

    @opkit.resource("shops.v1.example.com", registry=registry)
    class Shop(opkit.Object):
        spec: dict[str, str]

    @opkit.reconcile(Shop, registry=registry)
    async def reconcile(patch):
        patch.status["phase"] = "Open"

    op = event_injector(registry, production_rbac=True)
    op.add("shops", "books", spec={})
    op.settle()
    (call,) = op.calls()
    assert "the API server drops status" in str(call.error)
