"""Test that schemas and objects are stored or rejected as recorded from the newest kube-apiserver."""

import pytest

from opkit.testing import EmbeddedCluster

from .verdicts import FOLDER, Bench, load, same, schemas_of

pytestmark = pytest.mark.kube_version("==1.37")

TOPICS = {path.stem: load(path.stem) for path in sorted(FOLDER.glob("*.yaml"))}


def cases(key):
    return [
        pytest.param(topic, number, case, id=f"{topic}: {case['rule']}")
        for topic, found in TOPICS.items()
        for number, case in enumerate(found)
        if key(case)
    ]


def answer_of(item):
    return {key: value for key, value in item.items() if key != "given"}


@pytest.fixture(autouse=True)
def difference(request, server_class):
    """Expect a failure on the simulated server for each test that the case names under `differs`."""
    reasons = request.node.callspec.params["case"].get("differs", {})
    reason = reasons.get(request.node.originalname.removeprefix("test_"))
    if reason and server_class is EmbeddedCluster:
        request.applymarker(pytest.mark.xfail(strict=True, reason=reason))


@pytest.fixture(scope="package")
def bench(api):
    return Bench(api, {topic: schemas_of(cases) for topic, cases in TOPICS.items()})


@pytest.mark.parametrize(("topic", "number", "case"), cases(lambda case: "schema" in case))
def test_schemas(bench, topic, number, case):
    """A CRD with the schema is accepted, or rejected with the recorded causes."""
    same(bench.judge_schema(case["schema"]), case.get("refused"), schema=case["schema"])


@pytest.mark.parametrize(("topic", "number", "case"), cases(lambda case: "objects" in case))
def test_objects(bench, topic, number, case):
    """Each object is stored as recorded, or rejected with the recorded causes."""
    for item in case["objects"]:
        answer = bench.judge_object(topic, number, item["given"])
        same(answer, answer_of(item), schema=case["schema"], given=item["given"])


@pytest.mark.parametrize(("topic", "number", "case"), cases(lambda case: "definition" in case))
def test_definitions(bench, topic, number, case):
    """A whole CRD is accepted, or rejected with the recorded causes."""
    same(bench.judge_definition(case["definition"]), case.get("refused"), definition=case["definition"])


@pytest.mark.parametrize(("topic", "number", "case"), cases(lambda case: "definition" in case and "updates" in case))
def test_updates(bench, topic, number, case):
    """Each update of an established CRD is accepted, or rejected with the recorded causes."""
    updates = [item["given"] for item in case["updates"]]
    for item, answer in zip(case["updates"], bench.judge_updates(case["definition"], updates), strict=True):
        same(answer, item.get("refused"), definition=case["definition"], update=item["given"])


@pytest.fixture(scope="package")
def changes(bench):
    """Return the results of all schema change cases, by topic."""
    found = {topic: [case for case in cases if "before" in case] for topic, cases in TOPICS.items()}
    return {topic: list(bench.judge_changes(cases)) for topic, cases in found.items() if cases}


@pytest.mark.parametrize(("topic", "number", "case"), cases(lambda case: "before" in case))
def test_changes(changes, topic, number, case):
    """After a schema change, an existing object is read and updated as recorded."""
    read, updated = changes[topic][number]
    context = {"before": case["before"], "after": case["after"], "object": case["object"]}
    same(read, case["read"], **context)
    for item, answer in zip(case["updates"], updated, strict=True):
        same(answer, answer_of(item), **context, update=item["given"])
