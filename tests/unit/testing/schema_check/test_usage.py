"""Call `check_schema` with its options, unusable input, typed resources, webhooks and kopf handlers."""

import functools
import logging
import socket
import subprocess
import sys
from typing import Annotated

import pytest
import yaml
from pydantic import BaseModel, Field

import opkit

from .operators import FLAG, SHOPS, TEXT, choice, config_map, crd, fields, number, service, shop, start

pytest_plugins = ["pytester"]

SCHEMA = fields(title=TEXT, port=number(80, 81), tls=FLAG)
EXAMPLE = shop(title="Hello", port=80)


async def correct(name, spec, cluster):
    await cluster.sync([config_map(name, **spec)])


async def ignores_edits(name, spec, cluster):
    await cluster.sync([opkit.create_only(config_map(name, **spec))])


def report_of(op, example=EXAMPLE, **options):
    with pytest.raises(AssertionError) as error:
        op.check_schema(example, **options)
    return str(error.value)


def test_the_report_names_the_variant_the_line_and_the_fix(event_injector):
    async def reconcile(name, spec, cluster):
        await cluster.sync([service(name), opkit.create_only(config_map(name, theme=spec["theme"]))])

    schema = fields("theme", theme=choice("dark", "light"))
    report = report_of(
        start(event_injector, schema, reconcile, name={"type": "string", "maxLength": 63}), shop(theme="dark")
    )
    line = reconcile.__code__.co_firstlineno + 1
    assert report.splitlines() == [
        "check_schema found 2 problems in 3 variants of Shop first.",
        "",
        "1. A request is rejected [rejected]",
        '   With metadata.name = "first.v2", on creation: Invalid: 422 Invalid: Service "first.v2" is invalid: '
        f'metadata.name: Invalid value: "first.v2": must not contain dots (test_usage.py:{line})',
        "   Fix the handler, or in the schema, give metadata.name `pattern: ^[^.]+$`, or give its class "
        '`@opkit.schema.metadata_name(pattern="^[^.]+$")`',
        "",
        "2. An edit has the wrong result [edit]",
        '   With spec.theme = "light", after an edit: unlike with a new object, ConfigMap first: '
        "data.theme is 'dark' instead of 'light'",
        "   Fix the handler, or in the schema, make spec.theme immutable with the rule `self == oldSelf`",
        "",
        "If this is intended, add the field to ignore=[...], or the bracketed word to allow=[...].",
    ]


@pytest.mark.full
def test_one_cause_is_reported_once_and_always_alike(event_injector):
    op = start(event_injector, SCHEMA, ignores_edits)
    report = report_of(op)
    assert "found 1 problem in" in report
    assert all(text in report for text in ("spec.title unset", "spec.port = 81", "spec.tls = true"))
    assert report == report_of(op)


def test_the_tests_cluster_and_log_are_unchanged(event_injector, caplog):
    caplog.set_level(logging.INFO)
    op = start(event_injector, SCHEMA, correct)
    first = op.add(EXAMPLE)  # the example may exist already
    op.drain()
    op.modify(first, {"spec": {"port": 81}})
    caplog.clear()
    before = (op.store.version, op.now, op.timeline())
    op.check_schema(op.get(first))
    assert (op.store.version, op.now, op.timeline(), caplog.records) == (*before, [])
    op.drain()
    assert op.get("configmaps", "first")["data"]["port"] == "81"


def test_the_examples_namespace_need_not_exist(event_injector):
    example = shop() | {"metadata": {"name": "first", "namespace": "production"}}
    assert "no problems" in start(event_injector, fields(), correct).check_schema(example)


def test_failures_of_the_tests_own_objects_are_not_findings(event_injector):
    async def reconcile(name, spec, cluster):
        assert name != "broken"
        await correct(name, spec, cluster)

    op = start(event_injector, fields(tls=FLAG), reconcile)
    op.add("shops", "broken", spec={})
    assert "no problems" in op.check_schema(shop())


@pytest.mark.parametrize("path", ["spec.ports", "spec.ports.port", "spec.ports[0].port", "spec.ports.0.port"])
@pytest.mark.full(keep=2)
def test_an_ignored_field_is_not_varied(event_injector, path):
    async def reconcile(name, spec, cluster):
        assert spec["ports"] == [{"port": 80}]
        await cluster.sync([config_map(name, tls=spec.get("tls"))])

    schema = fields(ports={"type": "array", "items": fields(port=number(80, 81))}, tls=FLAG)
    op = start(event_injector, schema, reconcile)
    assert "no problems in 3 variants" in op.check_schema(shop(ports=[{"port": 80}]), ignore=[path])


def test_an_ignored_field_is_not_compared(event_injector):
    op = start(event_injector, fields(tls=FLAG), ignores_edits)
    assert "no problems" in op.check_schema(shop(), ignore="data.tls")


def test_allow_leaves_the_other_checks_on(event_injector):
    async def reconcile(name, spec, cluster):
        await ignores_edits(name, {"tls": spec["tls"]}, cluster)

    report = report_of(start(event_injector, fields(tls=FLAG), reconcile), shop(tls=True), allow=["edit"])
    assert "[crash]" in report
    assert "[edit]" not in report


def test_only_a_long_check_shows_its_progress_and_despite_output_capture(pytester, monkeypatch, pytestconfig):
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    monkeypatch.setenv("PYTHONPATH", str(pytestconfig.rootpath))
    pytester.makepyfile(f"""
        import pytest
        from {__name__} import EXAMPLE, SCHEMA, correct, start

        @pytest.mark.parametrize(("interval", "limit"), [(0, 2), (float("inf"), 1)])
        def test_schema(event_injector, monkeypatch, capfd, interval, limit):
            monkeypatch.setattr("opkit.testing._schema_check.progress._INTERVAL", interval)
            start(event_injector, SCHEMA, correct).check_schema(EXAMPLE, limit=limit)
            assert capfd.readouterr() == ("", "")
    """)
    result = pytester.runpytest_subprocess("--assert=plain", "-p", "no:asyncio", "-p", "no:hypothesispytest")
    result.assert_outcomes(passed=2)
    assert list(dict.fromkeys(result.errlines)) == [
        f"check_schema has tried {count} of 2 variants of Shop first; lower limit= to try fewer" for count in range(3)
    ]


def test_the_variants_that_the_limit_leaves_out_are_counted(event_injector):
    assert "limit=2 left out 7 of 9 variants" in report_of(start(event_injector, SCHEMA, ignores_edits), limit=2)
    with pytest.warns(UserWarning, match="limit=1 left out 8 of 9 variants") as warned:
        start(event_injector, SCHEMA, correct).check_schema(EXAMPLE, limit=1)
    assert warned[0].filename == __file__


def test_an_unlikely_value_is_only_a_note(event_injector):
    async def reconcile(name, spec, cluster):
        await cluster.sync([service(name, port=spec["port"])])

    report = start(event_injector, fields("port", port={"type": "integer"}), reconcile).check_schema(shop(port=80))
    assert "Note: A request is rejected [rejected]\n   With spec.port = 0, on creation" in report
    assert "give spec.port `minimum: 1`" in report


@pytest.mark.full
def test_an_invented_value_does_not_excuse_a_missing_field(event_injector):
    async def reconcile(name, spec, cluster):
        await cluster.sync([config_map(name, path=spec["ingress"]["path"] if "ingress" in spec else "")])

    schema = fields(ingress=fields("host", host=TEXT, path=TEXT))
    assert "KeyError: 'path'" in report_of(start(event_injector, schema, reconcile), shop())


def test_fields_that_were_not_tried_are_named(event_injector):
    async def reconcile(name, spec, cluster):
        await cluster.sync([config_map(f"{name}-{index}") for index in range(spec["shards"])])

    schema = fields("shards", shards=number(1, 50_000), key={"type": "string", "pattern": "^k-[0-9]{4}$"})
    report = start(event_injector, schema, reconcile).check_schema(shop(shards=1))
    assert "No valid value was found for spec.key" in report
    assert "spec.shards = 50000 was not tried" in report


def test_declined_variants_are_named(event_injector):
    async def reconcile(name, spec, cluster):
        if spec["tls"]:
            raise opkit.PermanentError("unsupported")
        await correct(name, spec, cluster)

    report = start(event_injector, fields("tls", tls=FLAG), reconcile).check_schema(shop(tls=False))
    assert "declined them or wrote nothing: spec.tls = true." in report


@pytest.mark.parametrize(
    ("example", "options", "message"),
    [
        (shop(port=1), {}, "the example is invalid.*spec.port.*greater than or equal to 80"),
        (shop(prot=80), {}, "the example is invalid: the CRD shops.example.com has no field spec.prot"),
        (shop() | {"metadata": {"name": "A"}}, {}, "the example is invalid.*metadata.name"),
        ([EXAMPLE, config_map("a")], {}, "takes one example, not 2"),
        (config_map("a"), {}, "ConfigMap is built in"),
        (EXAMPLE, {"allow": ["edits"]}, "allow takes the names crash, rejected, edit, .*not 'edits'"),
        (EXAMPLE, {"limit": 0}, "must be at least 1"),
    ],
)
@pytest.mark.full(keep=2)
def test_unusable_arguments_are_rejected(event_injector, example, options, message):
    with pytest.raises(ValueError, match=message):
        start(event_injector, SCHEMA, correct).check_schema(example, **options)


def test_a_crd_without_a_schema_is_rejected(event_injector):
    registry = opkit.Registry()
    opkit.reconcile(SHOPS, registry=registry)(correct)
    with pytest.raises(ValueError, match="found no CRD; pass it as crds="):
        event_injector(registry).check_schema(EXAMPLE)
    op = start(event_injector, {"type": "object", "x-kubernetes-preserve-unknown-fields": True}, correct)
    with pytest.raises(ValueError, match="declares no fields"):
        op.check_schema(EXAMPLE)


async def needs_a_secret(cluster):
    await cluster.get("secrets", "license")


def is_not_ready(conditions):
    conditions.set("Ready", False, "NoLicense")


@pytest.mark.parametrize(
    ("reconcile", "options", "message"),
    [
        (needs_a_secret, {}, 'declines the example.*"license" not found'),
        (is_not_ready, {}, r"declines the example.*Ready=False \(NoLicense\)"),
        (correct, {"when": opkit.filter.generic(lambda body: False)}, "no handler was called for the example"),
    ],
)
def test_an_example_without_an_effect_does_not_pass(event_injector, reconcile, options, message):
    with pytest.raises(ValueError, match=message):
        start(event_injector, SCHEMA, reconcile, options=options).check_schema(EXAMPLE)


@pytest.mark.parametrize("real_io", [False, True])
def test_a_connection_to_a_real_service_stops_the_check(event_injector, monkeypatch, real_io):
    def reconcile():
        with socket.socket() as connection:
            connection.connect(("192.0.2.1", 443))

    addresses = []
    monkeypatch.setattr(socket.socket, "connect", lambda _, address: addresses.append(address))  # sends nothing
    with pytest.raises(ValueError, match=r"connects to 192\.0\.2\.1:443; mock that"):
        start(functools.partial(event_injector, real_io=real_io), SCHEMA, reconcile).check_schema(EXAMPLE)
    assert len(addresses) == 1


def test_a_crash_on_the_example_cannot_be_allowed(event_injector):
    op = start(event_injector, SCHEMA, lambda spec: spec["tls"])
    assert "With the example, on creation: KeyError: 'tls'" in report_of(op, allow=["crash"])


def test_crashes_outside_reconciles_are_found(event_injector):
    def validate(spec):
        spec["tls"].bit_length()

    schema = fields(tls=FLAG)
    op = start(event_injector, schema, correct, validate=(validate, ["create"]))
    assert "spec.tls unset, on creation: WebhookFailed" in report_of(op, shop(tls=True))
    op = start(event_injector, schema, correct, options={"when": opkit.filter.generic(lambda body: body.spec["tls"])})
    assert "spec.tls unset, on creation: KeyError: 'tls'" in report_of(op, shop(tls=True))


def test_a_typed_resource_is_checked(event_injector, tmp_path):
    class Spec(BaseModel):
        shards: Annotated[int, Field(ge=0, le=2)] = 1

    @opkit.resource(SHOPS)
    class Shop(opkit.Object):
        spec: Spec

    registry = opkit.Registry()

    @opkit.reconcile(Shop, registry=registry)
    def reconcile(spec: Spec, patch):
        patch.metadata.labels["share"] = str(100 // spec.shards)

    example = tmp_path / "shop.yaml"
    example.write_text(yaml.safe_dump(shop()))
    assert "spec.shards = 0, on creation: ZeroDivisionError" in report_of(event_injector(registry), example)


@pytest.mark.parametrize(("method", "count"), [("patch", "1 problem"), ("replace", "no problems")])
@pytest.mark.full
def test_kopf_handlers_are_checked(event_injector, handlers, method, count):
    source = f"""
        import kopf, kubernetes

        def manifest(name, spec):
            body = {{"metadata": {{"name": name}}, "data": {{"tls": "on"}} if spec.get("tls") else {{}}}}
            kopf.adopt(body)
            return body

        @kopf.on.create("{SHOPS}")
        def create(name, namespace, spec, **_):
            kubernetes.client.CoreV1Api().create_namespaced_config_map(namespace, manifest(name, spec))

        @kopf.on.update("{SHOPS}")
        def update(name, namespace, spec, **_):
            kubernetes.client.CoreV1Api().{method}_namespaced_config_map(name, namespace, manifest(name, spec))
    """
    op = event_injector(handlers(source))
    op.apply(crd(fields("tls", tls=FLAG)))
    report = report_of(op, shop(tls=True)) if method == "patch" else op.check_schema(shop(tls=True))
    assert f"found {count} in" in report
    assert ("data.tls is 'on' instead of unset" in report) == (method == "patch")


@pytest.mark.full
def test_a_script_is_not_run_again(tmp_path):
    script = tmp_path / "script.py"
    path = tmp_path / "operator_handlers.py"
    path.write_text("import multiprocessing, opkit\nopkit.reconcile('shops.v1.example.com')(lambda: None)\n")
    script.write_text(
        f"from opkit.testing import FakeEventInjector\nprint('start')\nwith FakeEventInjector({str(path)!r}) as op:\n"
        "    op.restart()\n"
    )
    assert subprocess.run([sys.executable, script], capture_output=True, text=True, timeout=60).stdout == "start\n"
