"""Test what the commands do with `"*.group"` and `@opkit.task`, which need a single leader."""

import json

import pytest
import yaml

import opkit
from opkit.shared_queue import MemoryBackend

ALL = "*.kinds.example.com"
WILDCARD = f"""
import opkit

@opkit.reconcile("{ALL}", health=True)
def compose(conditions): ...
"""
TASK = """
import opkit

@opkit.task()
def consume(stopping):
    stopping.wait()
"""


def rules_for_the_group(result):
    rules = [rule for body in yaml.safe_load_all(result.stdout) for rule in body.get("rules", ())]
    own = [rule for rule in rules if rule["apiGroups"] == ["kinds.example.com"]]
    return {resource: rule["verbs"] for rule in own for resource in rule["resources"]}


def test_check_accepts_both(write, opkit_command):
    write(handlers=WILDCARD + TASK)
    result = opkit_command("check")
    assert (result.exit_code, result.stderr) == (0, "")
    assert f"resource {ALL}" in result.stdout and "task: consume" in result.stdout
    assert [one["handler"] for one in json.loads(opkit_command("check", "-o", "json").stdout)["plan"]["tasks"]] == [
        "consume"
    ]


@pytest.mark.parametrize("options", [(), ("-n", "shop")])
def test_generate_grants_the_group(write, opkit_command, options):
    write(handlers=f'{WILDCARD}\nopkit.rbac("{ALL}", verbs=["delete"])')
    result = opkit_command("generate", "rbac", "handlers.py", *options)
    assert "assumed" not in result.stderr and "name: kind-operator" in result.stdout
    assert rules_for_the_group(result) == {
        "*": ["delete", "get", "list", "patch", "watch"],
        "*/finalizers": ["update"],
        "*/status": ["get", "patch"],
    }


def test_the_recorded_verbs_of_one_kind_apply_to_the_group(write, opkit_command):
    used = {"sites": ["create"], "sites/status": ["update"]}
    rules = [{"apiGroups": ["kinds.example.com"], "resources": [name], "verbs": verbs} for name, verbs in used.items()]
    write({"used.json": json.dumps({"rules": rules})}, handlers=WILDCARD)
    result = opkit_command("generate", "rbac", "handlers.py", "--observed", "used.json")
    assert "no RBAC rule allows" not in result.stderr
    assert rules_for_the_group(result)["*"] == ["create", "get", "list", "watch"]


def test_an_operator_with_a_task_and_a_webhook_elects_a_leader(write, opkit_command):
    write(handlers=f'{TASK}\n@opkit.validate("secrets")\ndef check(): ...')
    result = opkit_command("generate", "all", "handlers.py", "--image", "example.com/queue:1")
    assert "--leader-election=single" in result.stdout.replace("\n            - single", "=single")


@pytest.mark.parametrize("handlers", [WILDCARD, TASK], ids=["wildcard", "task"])
def test_generate_rejects_shards(write, opkit_command, handlers):
    write(handlers=handlers)
    result = opkit_command("generate", "rbac", "handlers.py", "--name", "shop", "--leader-election", "sharded")
    assert result.exit_code == 1 and "needs one leader, so it can't be used with shards" in result.output


@pytest.mark.parametrize("handlers", [WILDCARD, TASK], ids=["wildcard", "task"])
@pytest.mark.parametrize("feature", ["shards", "a shared queue"])
def test_a_startup_handler_can_not_divide_the_work(write, folder, event_injector, handlers, feature):
    def divide(settings):
        settings.name = "shop.example.com"
        if feature == "shards":
            settings.leader_election.mode = opkit.LeaderElectionMode.SHARDED
        else:
            settings.queue.strategy = MemoryBackend()

    with opkit.Registry().as_default() as registry:
        exec(handlers, {})
        opkit.startup()(divide)
    with pytest.raises(opkit.RegistrationError, match=f"can't be used with {feature}"):
        event_injector(registry).drain()


@pytest.mark.parametrize(
    ("decorator", "message"),
    [
        (f'references("secrets", of="{ALL}", protect=True)', "can't protect objects"),
        (f'references("{ALL}", of="{ALL}")', "only a primary resource can be a group"),
        (f'secondary("{ALL}", of="{ALL}")', "only a primary resource can be a group"),
        (f'reconcile("secrets", owns=["{ALL}"])', "only a primary resource can be a group"),
        (f'validate("{ALL}")', "only a primary resource can be a group"),
        ('reconcile("*.v1")', "the wildcard '*' is not supported"),
        ('reconcile("*.*")', "the wildcard '*' is not supported"),
        ('reconcile("*.Kinds_")', "is not a valid API group"),
        ('reconcile("*.apps", health=True)', "health=True needs a custom resource"),
        ('finalizer("sites.kinds.example.com")', "which has no reconcile handler"),
        ("task()", "asks for 'spec', which is not available here"),
        ("task(interval=5)", "has no option 'interval'"),
    ],
)
def test_an_unsupported_combination_is_rejected(write, opkit_command, decorator, message):
    write(handlers=f"{WILDCARD}\n@opkit.{decorator}\ndef other(spec): ...\n")
    result = opkit_command("check")
    assert result.exit_code == 1 and message in result.output


def test_a_chart_offers_no_shards(write, folder, opkit_command):
    write(handlers=TASK)
    opkit_command("generate", "helm", "handlers.py", "--name", "queue", "--out", "chart")
    schema = json.loads((folder / "chart/values.schema.json").read_text())
    assert schema["properties"]["leaderElection"]["properties"]["mode"]["enum"] == ["none", "single"]


def test_two_tasks_need_different_names(write, opkit_command):
    write(handlers=TASK + TASK)
    assert "there already is a task consume()" in opkit_command("check").output
