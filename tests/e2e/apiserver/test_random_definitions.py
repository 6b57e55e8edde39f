"""Compare the embedded server with the newest kube-apiserver on random CRDs, objects and schema changes."""

import itertools
import random
import re

import pytest

from tests.integration.behaviour.definitions import CRDS
from tests.integration.behaviour.verdicts import causes_of, definition_of, same
from tests.support.client import JSON_PATCH, eventually, unique
from tests.support.sizes import seeds

from .random_schemas import Maker, smaller

# Rounds per test, schemas per round, and the approximate limit on shrinking attempts.
ROUNDS, FIELDS, ATTEMPTS = 20, 8, 300


class Stage:
    """
    Hold one CRD on one server, and replace its schemas each round.

    Establishing a CRD takes seconds, while changing one takes milliseconds.
    """

    def __init__(self, api):
        self.api = api
        self._numbers = itertools.count(100)
        body = definition_of({})
        group = body["spec"]["group"]
        self._definition = f"{CRDS}/{body['metadata']['name']}"
        self._objects = f"/apis/{group}/v1/cases"
        self._common = {"apiVersion": f"{group}/v1", "kind": "Case"}
        api.post(CRDS, body).ok(201)
        eventually(lambda: api.get(self._objects).status == 200)

    def judge(self, fields):
        """
        Return the responses to each schema and, if it is accepted, to an object with each of its values.

        The result for each field is a list of (relevant values, response) pairs.
        """
        verdicts = [self._judge_schema(schema) for schema, _ in fields]
        taken = {n for n, verdict in enumerate(verdicts) if verdict["status"] == 201}
        self._define({f"x{n}": fields[n][0] for n in taken})
        return [
            [([], verdicts[n]), *(([value], _brief(self._create(n, value))) for value in values if n in taken)]
            for n, (_, values) in enumerate(fields)
        ]

    def judge_changes(self, fields):
        """Return the responses to the schemas before and after a change, to an existing object, and to its updates."""
        verdicts = [[(values[:1], self._judge_schema(schema)) for schema in schemas] for schemas, values in fields]
        taken = {n for n, found in enumerate(verdicts) if all(verdict["status"] == 201 for _, verdict in found)}
        name = unique("a")
        self._define({f"x{n}": fields[n][0][0] for n in taken})
        made = {n: _brief(self._create(n, fields[n][1][0], f"{name}-{n}", dryRun=())) for n in taken}
        self._define({f"x{n}": fields[n][0][1] for n in taken})
        for n, answer in made.items():
            first, *others = fields[n][1]
            verdicts[n].append(([first], answer))
            if answer["status"] == 201:
                path = f"{self._objects}/{name}-{n}"
                body = self.api.get(path).ok(200)
                verdicts[n].append(([first], body["spec"]))
                for value in others:
                    changed = {**body, "spec": {f"x{n}": {"f": value}}}
                    verdicts[n].append(([first, value], _brief(self.api.put(path, changed, dryRun="All"))))
        return verdicts

    def _judge_schema(self, schema):
        return _brief(self.api.post(CRDS, definition_of({"x": schema}), dryRun="All"))

    def _define(self, schemas):
        # The marker field is kept only once the new schemas are in effect.
        marker = next(self._numbers)
        body = definition_of({**schemas, f"x{marker}": {"type": "string"}})
        # A merge patch would lose the nulls in defaults.
        patch = [{"op": "replace", "path": "/spec/versions", "value": body["spec"]["versions"]}]
        self.api.patch(self._definition, patch, type=JSON_PATCH).ok(200)
        eventually(lambda: self._create(marker, "").body.get("spec"))

    def _create(self, number, value, name="a", dryRun="All"):
        body = {**self._common, "metadata": {"name": name}, "spec": {f"x{number}": {"f": value}}}
        return self.api.post(self._objects, body, dryRun=dryRun)


def _brief(answer):
    if answer.status in (200, 201):
        return {"status": answer.status, "stored": answer.body["spec"] if answer.body["kind"] == "Case" else None}
    return {"status": answer.status, "refused": causes_of(answer)}


@pytest.fixture(scope="module")
def stages(embedded, newest):
    return Stage(embedded), Stage(newest)


def difference(judges, fields, like=None):
    """Return the first (schema, values, ours, theirs) that differs in the way of `like`, or `None`."""
    for (schema, _), simulated, real in zip(fields, *(judge(fields) for judge in judges), strict=True):
        # If only one server rejects a schema, the lists have different lengths.
        for (values, ours), (_, theirs) in zip(simulated, real, strict=False):
            if ours != theirs and like in (None, _way(ours, theirs)):
                return schema, values, ours, theirs
    return None


def _way(*answers):
    """Classify a difference by its status codes and reasons, ignoring field names."""
    return [(answer.get("status"), set(re.findall(r"FieldValue\w+", str(answer.get("refused"))))) for answer in answers]


def _less(whole):
    """Yield smaller variants; for a pair or list of values, only those of the same length."""
    return (less for less in smaller(whole) if isinstance(whole, dict) or len(less) == len(whole))


def smallest(judges, found):
    """Shrink a difference until no part can be removed or the attempts run out."""
    way, attempts = _way(*found[2:]), 0
    while attempts < ATTEMPTS:
        schema, values = found[:2]
        for fewer in [*((less, values) for less in _less(schema)), *((schema, less) for less in _less(values))]:
            attempts += 1
            if less := difference(judges, [fewer], way):
                found = less
                break
        else:
            break
    return found


def compare(judges, rounds):
    for fields in rounds:
        if found := difference(judges, fields):
            schema, values, ours, theirs = smallest(judges, found)
            same(ours, theirs, schema=schema, values=values)


@pytest.mark.kube_version("==1.37")
@pytest.mark.parametrize("seed", seeds(5))
def test_random_schemas_and_objects_match_the_real_server(stages, seed):
    maker = Maker(random.Random(seed))
    rounds = ([maker.field() for _ in range(FIELDS)] for _ in range(ROUNDS))
    compare([stage.judge for stage in stages], rounds)


@pytest.mark.kube_version("==1.37")
@pytest.mark.parametrize("seed", seeds(2))
def test_random_schema_changes_match_the_real_server(stages, seed):
    maker = Maker(random.Random(seed))
    rounds = ([maker.change() for _ in range(FIELDS)] for _ in range(ROUNDS))
    compare([stage.judge_changes for stage in stages], rounds)
