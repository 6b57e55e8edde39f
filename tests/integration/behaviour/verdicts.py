"""
Submit schemas and objects to a server, for comparison with the recorded responses of kube-apiserver.

The files in `cases/` hold lists of cases, and `measure.py` records the responses in them. A cause has the form "field:
reason: message". A case is one of:

- a `schema` for one field, `f`, with either `refused` (the causes for rejecting the CRD) or `objects` (each with its
  input, and the stored result or the causes for rejecting it);
- a whole `definition`, given as its differences from a valid CRD (with abbreviated `versions`), and its `updates`;
- a schema `before` and `after` a CRD change, an `object` stored before the change, how it is `read` afterwards, and its
  `updates`.
"""

import json
import re
from pathlib import Path

import pytest
import yaml

from tests.support.client import JSON_PATCH, eventually, unique

from .definitions import CRDS, definition

FOLDER = Path(__file__).with_name("cases")
PROJECTS = Path(__file__).with_name("projects")
PRESERVING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


# Read dates as strings, as in JSON.
Loader = type("Loader", (yaml.CSafeLoader if hasattr(yaml, "CSafeLoader") else yaml.SafeLoader,), {})
Loader.yaml_implicit_resolvers = {
    letter: [(tag, pattern) for tag, pattern in found if not tag.endswith(":timestamp")]
    for letter, found in Loader.yaml_implicit_resolvers.items()
}


def load(topic, folder=FOLDER):
    return yaml.load((folder / f"{topic}.yaml").read_text(), Loader)


def schemas_of(cases):
    return {number: case["schema"] for number, case in enumerate(cases) if "schema" in case}


def causes_of(answer, prefix=""):
    """Return the causes of a rejection with `prefix` removed, or the message if there are no causes."""
    body = answer.body
    causes = (body.get("details") or {}).get("causes")
    if not causes:
        return re.sub(prefix, "", body["message"])
    texts = (f"{cause['field']}: {cause['reason']}: {cause['message']}" for cause in causes)
    # Sort, because Go's map order is random, and mask the Go structs that messages print.
    return sorted(
        re.sub(prefix, "", re.sub(r"(Invalid value: )\[?{.*}\]?", r"\1…", text, flags=re.S)) for text in texts
    )


def same(found, expected, **context):
    """Fail with a readable comparison unless both values are equal."""
    if found != expected:
        lines = {name: json.dumps(value, ensure_ascii=False) for name, value in context.items()}
        lines |= {"found": _lines(found), "expected": _lines(expected)}
        pytest.fail("\n" + "\n".join(f"{name:>10}: {line}" for name, line in lines.items()), pytrace=False)


def _lines(answer):
    causes = answer.get("refused") if isinstance(answer, dict) else answer
    if isinstance(causes, list):
        return "refused" + "".join(f"\n            {cause}" for cause in causes)
    return json.dumps(answer, ensure_ascii=False)


class Bench:
    """
    Run cases on one server, with one CRD per topic and one field per schema.

    `topics` maps each topic to its schemas. All CRDs are created up front, because kube-apiserver delays the first
    object of a CRD until the CRD is 2 seconds old.
    """

    def __init__(self, api, topics):
        self.api = api
        self._laid = {}
        for topic, schemas in topics.items():
            taken = {f"c{name}": schema for name, schema in schemas.items() if self.judge_schema(schema) is None}
            body = definition_of(taken)
            self.api.post(CRDS, body).ok(201)
            self._laid[topic] = f"/apis/{body['spec']['group']}/v1/cases", taken
        for path, _ in self._laid.values():
            eventually(lambda path=path: self.api.get(path).status == 200)

    def judge_schema(self, schema):
        """Return the causes for rejecting a CRD with this schema, or `None` if it is accepted."""
        answer = self.api.post(CRDS, definition_of({"case": schema}), dryRun="All")
        path = r"^spec\.(validation|versions\[0\]\.schema)\.openAPIV3Schema\.properties\[spec\]\.properties\[case\]\."
        return None if answer.status == 201 else causes_of(answer, path + r"properties\[f\]\.?")

    def judge_object(self, topic, name, given, **query):
        """Return the stored fields of an object, or the causes for rejecting it."""
        path, taken = self._laid[topic]
        case = f"c{name}"
        if case not in taken:
            return {"refused": "the definition"}
        body = {"apiVersion": path.removeprefix("/apis/").removesuffix("/cases"), "kind": "Case", "spec": {case: given}}
        body["metadata"] = {"name": unique("case")}
        return self._judged(self.api.post(path, body, **query), case)

    def _judged(self, answer, field):
        if answer.status in (200, 201):
            return {"stored": answer.body["spec"][field]}
        return {"refused": causes_of(answer, rf"\bspec\.{field}\.")}

    def judge_changes(self, cases):
        """Yield, for each case, its object as read after the schema change, and the results of its updates."""
        probe = {"before": {"type": "string"}, "after": {"type": "integer"}, "object": {"f": "a"}, "updates": ()}
        cases = {f"c{number}": case for number, case in enumerate([*cases, probe])}
        body = definition_of({name: case["before"] for name, case in cases.items()})
        definition_path = f"{CRDS}/{body['metadata']['name']}"
        self.api.post(CRDS, body).ok(201)
        path = f"/apis/{body['spec']['group']}/v1/cases"
        eventually(lambda: self.api.get(path).status == 200)
        common = {"apiVersion": f"{body['spec']['group']}/v1", "kind": "Case"}
        for name, case in cases.items():
            made = {**common, "metadata": {"name": name}, "spec": {name: case["object"]}}
            self.api.post(path, made).ok(201)
        later = definition_of({name: case["after"] for name, case in cases.items()})
        patch = [{"op": "replace", "path": "/spec/versions", "value": later["spec"]["versions"]}]
        self.api.patch(definition_path, patch, type=JSON_PATCH).ok(200)
        probing = {**common, "metadata": {"name": "probe"}, "spec": {name: {"f": 1}}}
        eventually(lambda: self.api.post(path, probing, dryRun="All").status == 201)
        for name, case in list(cases.items())[:-1]:
            yield (
                self.api.get(f"{path}/{name}").ok(200)["spec"][name],
                [
                    self._judged(self.api.patch(f"{path}/{name}", {"spec": {name: update}}, dryRun="All"), name)
                    for update in (item["given"] for item in case["updates"])
                ],
            )

    def judge_definition(self, differences):
        """
        Return the causes for rejecting a CRD with these differences from a valid one, or `None` if it is accepted.
        """
        answer = self.api.post(CRDS, _whole(differences), dryRun="All")
        return None if answer.status == 201 else causes_of(answer)

    def judge_updates(self, differences, updates):
        """Yield the causes for rejecting each update of an established CRD, or `None` if it is accepted."""
        group = f"{unique('c')}.cases.dev"
        body = merged(_whole(differences), {"metadata": {"name": f"cases.{group}"}, "spec": {"group": group}})
        path = f"{CRDS}/{self.api.post(CRDS, body).ok(201)['metadata']['name']}"
        eventually(lambda: '"InitialNamesAccepted"' in self.api.get(path).text)
        for update in updates:
            answer = self.api.patch(path, _spelled_out(update), dryRun="All")
            yield None if answer.status == 200 else causes_of(answer, r"c-[0-9-]+\.(?=cases\.dev)")
        self.api.delete(path).ok(200)


class Projects:
    """
    Run CRDs in the style of public projects on one server.

    Each file in `projects/` holds a spec schema and example specs. A spec that is not stored unchanged also has the
    stored result or the causes for rejecting it.
    """

    def __init__(self, api, projects):
        self.api = api
        self._paths = {}
        for name, project in projects.items():
            plural = f"{project['kind'].lower()}s"
            schema = {"type": "object", "properties": {"spec": project["spec"], "status": PRESERVING}}
            version = {"schema": schema, "subresources": {"status": {}}}
            differences = {"versions": {"v1": version}, "metadata": {"annotations": project.get("annotations", {})}}
            body = merged(definition(plural, project["kind"], group=project["group"]), _spelled_out(differences))
            api.post(CRDS, body, fieldValidation="Strict").ok(201)
            self._paths[name] = f"/apis/{project['group']}/v1/namespaces/default/{plural}"
        for path in self._paths.values():
            eventually(lambda path=path: api.get(path).status == 200)

    def judge(self, name, project, spec):
        """Return the stored spec if it differs from the input, or the causes for rejecting it."""
        body = {
            "apiVersion": f"{project['group']}/v1",
            "kind": project["kind"],
            "metadata": {"name": "a"},
            "spec": spec,
        }
        answer = self.api.post(self._paths[name], body, dryRun="All")
        if answer.status != 201:
            return {"refused": causes_of(answer)}
        return {} if answer.body["spec"] == spec else {"stored": answer.body["spec"]}


def merged(body, *patches):
    """Return the body with JSON merge patches applied."""
    for patch in patches:
        body = dict(body)
        for key, value in patch.items():
            if value is None:
                body.pop(key, None)
            else:
                body[key] = merged(body.get(key) or {}, value) if isinstance(value, dict) else value
    return body


def _whole(differences):
    """Return a valid CRD with the differences applied."""
    good = definition("cases", "Case", group="cases.dev")
    return merged(good, _spelled_out({"versions": {"v1": {}}}), _spelled_out(differences))


def _spelled_out(differences):
    """Expand abbreviated versions to their CRD form, with the first as the storage version."""
    differences = dict(differences)
    versions = [
        {"name": name, "served": True, "storage": not number, **fields}
        | {"schema": {"openAPIV3Schema": fields.get("schema", {"type": "object"})}}
        for number, (name, fields) in enumerate(differences.pop("versions", {}).items())
    ]
    return merged(differences, {"spec": {"versions": versions}}) if versions else differences


def definition_of(schemas):
    """Return a CRD in a unique group that has each schema at `spec.NAME.f`."""
    fields = {name: {"type": "object", "properties": {"f": schema}} for name, schema in schemas.items()}
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}
    name = f"{unique('c')}.cases.dev"
    return merged(
        _whole({"versions": {"v1": {"schema": schema}}}),
        {"metadata": {"name": f"cases.{name}"}, "spec": {"group": name, "scope": "Cluster"}},
    )
