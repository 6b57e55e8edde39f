"""Upgrade a CRD on an API server, and find the stored values that the server then prunes or rejects."""

import contextlib
import dataclasses
import itertools
import random
import re

from pydantic import create_model

import opkit
from opkit._generate.crds.breaking import breaking_changes
from opkit._registry.declarations.declarations import Problems
from opkit._registry.plan.crds import compile_definitions, declared_classes
from tests.support.client import GROUP, JSON_PATCH, eventually, unique

from .definitions import CRDS
from .model_pairs import draw_pair, draw_value

OBJECTS = 16


def generated(plural, versions):
    """Return the CRD for a spec model per version. The last version is the storage version."""
    declarations = []
    for name, spec in versions.items():
        cls = type(plural.capitalize(), (opkit.Object,), {"__annotations__": {"spec": spec}})
        opkit.resource(GROUP, name, plural, storage=name == list(versions)[-1], registry=opkit.Registry())(cls)
        declarations.append(cls.__opkit_declaration__)
    problems = Problems()
    (body,) = compile_definitions(declared_classes(declarations), (), problems).bodies
    assert not list(problems)
    return body


def is_kept(stored, read):
    """Return whether everything in `stored` is in `read`, which may also have new defaults."""
    if isinstance(stored, dict) and isinstance(read, dict):
        return all(key in read and is_kept(value, read[key]) for key, value in stored.items())
    if isinstance(stored, list) and isinstance(read, list):
        return len(stored) == len(read) and all(map(is_kept, stored, read, strict=True))
    return stored == read


def cases_in(text):
    return set(re.findall(r"\bcase\d+\b", text))


def rejected_cases(send):
    """
    Call `send` with the cases to leave out until the server accepts the request. Return its body and those cases.

    One request can't show them all, because the server skips CEL rules after some other errors.
    """
    rejected = {}
    while (response := send(set(rejected))).status >= 300:
        causes = response.refused(422)["details"]["causes"]
        # A value in the message may quote other cases, so the field has precedence.
        found = {
            name: cause["message"]
            for cause in causes
            for name in cases_in(cause.get("field", "")) or cases_in(cause["message"])
        }
        assert found.keys() - rejected.keys(), response
        rejected |= found
    return response.body, rejected


def without(mapping, names):
    return {name: value for name, value in mapping.items() if name not in names}


@dataclasses.dataclass
class Outcome:
    """Hold the two schemas of a pair, the lines that the check reported, and the harm that the server did."""

    old: dict
    new: dict
    stored: list = dataclasses.field(default_factory=list)
    reports: list = dataclasses.field(default_factory=list)
    harm: list = dataclasses.field(default_factory=list)


class Upgrade:
    """Upgrade many random pairs of models at once, each as one field of the spec."""

    def __init__(self, api, namespace, seed, count, *, version):
        self.api, self.namespace, self.version = api, namespace, version
        self.seed, rng = seed, random.Random(seed)
        self.writes = itertools.count(2)
        self.plural = unique("up").replace("-", "x")
        self.pairs = {f"case{number}": draw_pair(rng) for number in range(count)}

    def definition(self, revision, left_out=()):
        def spec(index):
            fields = {name: (pair[index] | None, None) for name, pair in without(self.pairs, left_out).items()}
            return create_model("Spec", revision=(int, revision), **fields)

        # With another version, the new models come in a new storage version without conversion.
        return generated(self.plural, {"v1": spec(0), self.version: spec(1)} if revision else {"v1": spec(0)})

    def path(self, version):
        return f"/apis/{GROUP}/{version}/namespaces/{self.namespace}/{self.plural}"

    def create(self, version, name, spec, **query):
        body = {"apiVersion": f"{GROUP}/{version}", "kind": self.plural.capitalize(), "metadata": {"name": name}}
        return self.api.post(self.path(version), {**body, "spec": spec}, **query)

    def wait_for(self, version, revision):
        """Wait until the server uses a revision of the CRD, which shows in a default."""

        def is_loaded():
            response = self.create(version, "sentinel", {}, dryRun="All")
            return response.status == 201 and response.body["spec"]["revision"] == revision

        eventually(is_loaded)

    def rejected_on_create(self, version, spec):
        return rejected_cases(lambda out: self.create(version, "copy", without(spec, out), dryRun="All"))

    def rejected_on_update(self, version, name):
        def send(out):
            patch = {"spec": {"revision": next(self.writes), **dict.fromkeys(out)}}
            return self.api.patch(f"{self.path(version)}/{name}", patch)

        return rejected_cases(send)

    def drop_refused_pairs(self, revision):
        """Drop the pairs that the server refuses in a CRD, such as those with a rule that does not compile."""
        _, refused = rejected_cases(lambda out: self.api.post(CRDS, self.definition(revision, out), dryRun="All"))
        self.pairs = without(self.pairs, refused)

    @contextlib.contextmanager
    def installed(self, definition):
        self.api.post(CRDS, definition).ok(201)
        path = f"{CRDS}/{definition['metadata']['name']}"
        try:
            self.wait_for("v1", 0)
            yield path
        finally:
            self.api.delete(path).ok()

    def store(self, name, schemas):
        """Store an object with a random value for each case, and return the values that are valid as stored."""
        # A value does not depend on which other pairs the server has accepted.
        spec = {case: draw_value(random.Random(f"{self.seed} {name} {case}"), schemas[case]) for case in self.pairs}
        body, _ = self.rejected_on_create("v1", spec)
        self.create("v1", name, body["spec"]).ok(201)
        # A transition rule may already reject every update, which is not the upgrade's doing.
        body, _ = self.rejected_on_update("v1", name)
        return without(body["spec"], ["revision"])

    def harm(self, name, spec):
        """Yield each case that the new CRD prunes or rejects in a stored object, and how."""
        read = self.api.get(f"{self.path(self.version)}/{name}").ok(200)["spec"]
        written, on_update = self.rejected_on_update(self.version, name)
        _, on_create = self.rejected_on_create(self.version, spec)
        for case, value in spec.items():
            if not is_kept(value, read.get(case)):
                yield case, f"{value} is read as {read.get(case)}"
            elif case in on_create or case in on_update:
                yield case, f"{value} is rejected: {on_create.get(case) or on_update[case]}"
            elif not is_kept(value, written["spec"].get(case)):
                yield case, f"{value} is written as {written['spec'].get(case)}"

    def run(self):
        """Return the outcome of each pair whose CRDs the server accepts."""
        self.drop_refused_pairs(0)
        self.drop_refused_pairs(1)
        old, new = self.definition(0), self.definition(1)
        before, after = (
            one["spec"]["versions"][-1]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
            for one in (old, new)
        )
        outcomes = {case: Outcome(before[case], after[case]) for case in self.pairs}
        for line in breaking_changes(old, new):
            (case,) = cases_in(line)
            outcomes[case].reports.append(line)
        with self.installed(old) as path:
            specs = {f"object-{number}": self.store(f"object-{number}", before) for number in range(OBJECTS)}
            replace = [{"op": "replace", "path": "/spec", "value": new["spec"]}]
            self.api.patch(path, replace, type=JSON_PATCH).ok(200)
            self.wait_for(self.version, 1)
            for name, spec in specs.items():
                for case, value in spec.items():
                    outcomes[case].stored.append(value)
                for case, harm in self.harm(name, spec):
                    outcomes[case].harm.append(harm)
        return outcomes
