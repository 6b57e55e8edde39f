"""
What a server makes of schemas and objects, to be compared with what the newest kube-apiserver said.

The files in `cases/` hold lists of cases, and `measure.py` writes the answers into them. A cause is "field: reason:
message". There are cases of

- a schema of one field, `f`: either `refused`, the causes for which no definition may have it; or `objects`, each with
  what is given, and what is stored or why it is refused;
- a whole `definition`, as its differences from a good one (with `versions` in short), and `updates` of it;
- a schema `before` and `after` a change of the definition, an `object` that was stored between, how it is `read` then,
  and `updates` of it.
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


# Dates and floats are what JSON has: text, and numbers as they are written.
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
    """Why a request was refused: its causes, without the place of the case in a larger schema; or a plain text."""
    body = answer.body
    causes = (body.get("details") or {}).get("causes")
    if not causes:
        return re.sub(prefix, "", body["message"])
    texts = (f"{cause['field']}: {cause['reason']}: {cause['message']}" for cause in causes)
    # Go's maps have no order: neither have the causes. What it prints of its own structures is nobody's business.
    return sorted(
        re.sub(prefix, "", re.sub(r"(Invalid value: )\[?{.*}\]?", r"\1…", text, flags=re.S)) for text in texts
    )


def same(found, expected, **context):
    """Fail with texts that people can compare, unless both are the same."""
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
    One server, and definitions that hold the schemas of cases: one for each topic, each schema in a field of its own.

    `topics` are dictionaries of schemas. All definitions are made at once: a real server waits with the first object of
    each until it is 2 seconds old.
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
        """The causes for which a definition with this schema is refused; `None` if it is taken."""
        answer = self.api.post(CRDS, definition_of({"case": schema}), dryRun="All")
        path = r"^spec\.(validation|versions\[0\]\.schema)\.openAPIV3Schema\.properties\[spec\]\.properties\[case\]\."
        return None if answer.status == 201 else causes_of(answer, path + r"properties\[f\]\.?")

    def judge_object(self, topic, name, given, **query):
        """What is stored of an object with these fields, or the causes for which it is refused."""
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
        """For each case: how its object is read after the change, and what becomes of updates."""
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
        """The causes for which a definition is refused that differs so from a good one; `None` if it is taken."""
        answer = self.api.post(CRDS, _whole(differences), dryRun="All")
        return None if answer.status == 201 else causes_of(answer)

    def judge_updates(self, differences, updates):
        """The same for each of some changes of an established definition."""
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
    One server with resources in the style of public projects.

    The files in `projects/` hold the schema of a spec, and specs; of those that are not stored as given also what is
    stored, or why they are refused.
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
        """What is stored of the spec, if it is something else; or the causes for which it is refused."""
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
    """The body with JSON merge patches."""
    for patch in patches:
        body = dict(body)
        for key, value in patch.items():
            if value is None:
                body.pop(key, None)
            else:
                body[key] = merged(body.get(key) or {}, value) if isinstance(value, dict) else value
    return body


def _whole(differences):
    """A good definition, but for the differences."""
    good = definition("cases", "Case", group="cases.dev")
    return merged(good, _spelled_out({"versions": {"v1": {}}}), _spelled_out(differences))


def _spelled_out(differences):
    """Differences with versions as they are in a definition: the first one is stored."""
    differences = dict(differences)
    versions = [
        {"name": name, "served": True, "storage": not number, **fields}
        | {"schema": {"openAPIV3Schema": fields.get("schema", {"type": "object"})}}
        for number, (name, fields) in enumerate(differences.pop("versions", {}).items())
    ]
    return merged(differences, {"spec": {"versions": versions}}) if versions else differences


def definition_of(schemas):
    """A definition in a group of its own, with a field in the spec for each schema, which is that of its field `f`."""
    fields = {name: {"type": "object", "properties": {"f": schema}} for name, schema in schemas.items()}
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}
    name = f"{unique('c')}.cases.dev"
    return merged(
        _whole({"versions": {"v1": {"schema": schema}}}),
        {"metadata": {"name": f"cases.{name}"}, "spec": {"group": name, "scope": "Cluster"}},
    )
