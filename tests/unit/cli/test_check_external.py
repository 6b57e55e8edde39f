"""Test what `opkit check` reports about `external`, `throttle_key`, `protect` and `cross_namespace`."""

import pytest

HEAD = """
import pydantic
import opkit

class Status(pydantic.BaseModel):
    id: str | None = None

@opkit.resource("example.com", "v1", "apps")
class App(opkit.Object):
    status: Status | None = None

@opkit.resource("example.com", "v1", "configs")
class Config(opkit.Object): ...
"""
FINALIZER = "opkit.finalizer(App, name='example.com/x')(lambda: None)\n"


def creating(field, resource="App"):
    return f"@opkit.reconcile({resource})\ndef create(external):\n    external.create_once('{field}', str)\n"


def reconcile(options=""):
    return f"opkit.reconcile(App, {options})(lambda: None)\n"


@pytest.mark.parametrize(
    ("code", "status", "message"),
    [
        (creating("arn") + FINALIZER, 0, "create() can't store status.arn, which the CRD apps.example.com would drop"),
        (creating("id", "Config"), 0, "the CRD configs.example.com has no status subresource"),
        (creating("id", "App, external_fields='arn'"), 0, "create() can't store status.arn"),
        (creating("id").replace("'id'", "FIELD"), 0, "create() uses external with a status field that opkit can't"),
        (reconcile("external_fields=['status.id']"), 1, "external_fields must be the JSON names of status fields"),
        (creating("id"), 0, "creates an external resource that outlives its object"),
        (
            reconcile() + "@opkit.delete(App)\ndef gone(external):\n    external.lookup('id')\n",
            1,
            "asks for 'external', which a delete handler does not have; use it in a finalizer",
        ),
        (
            reconcile("throttle_key='account'"),
            1,
            "throttle_key must be a synchronous function that takes only the body",
        ),
        (reconcile("throttle_key=lambda spec, name: name"), 1, "throttle_key must be a synchronous function"),
        (reconcile("cross_namespace=True"), 1, "cross_namespace=True applies to the kinds in owns=, which is empty"),
        (reconcile() + "opkit.references(Config, of=App, protect='yes')(lambda: None)", 1, "protect must be True or"),
        (
            reconcile() + "opkit.references('secrets', of=Config)(lambda: None)",
            1,
            "to which no references function leads",
        ),
    ],
)
@pytest.mark.full(keep=4)
def test_a_misuse_is_reported(write, opkit_command, code, status, message):
    write({}, handlers=HEAD + code)
    result = opkit_command("check")
    assert (result.exit_code, message in result.output) == (status, True), result.output


def test_a_correct_operator_is_described_without_notes(write, opkit_command):
    code = """
@opkit.startup()
def configure(settings):
    settings.name = "apps.example.com"

def account(body): ...
opkit.references(Config, of=App, protect=True)(lambda: None)
opkit.references("secrets", of=Config)(lambda: None)

@opkit.reconcile(App, owns=["secrets"], cross_namespace=True, throttle_key=account)
async def reconcile(external: opkit.External):
    await external.create_once(field="id", create=str)
"""
    write({}, handlers=HEAD + code + FINALIZER)
    result = opkit_command("check")
    assert (result.exit_code, result.stderr) == (0, "")
    for text in ("by account", "also in other namespaces", ", protected: ", "references secrets through configs"):
        assert text in result.stdout
