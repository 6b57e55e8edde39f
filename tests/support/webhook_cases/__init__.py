"""
Hold the webhook cases that the event injector, the embedded server and kube-apiserver must all pass.

A subclass of `Cases` has an `api` fixture: an `Api` of a server that calls the webhooks in `HANDLERS`.
"""

import json
from pathlib import Path

import pytest

from tests.support.client import APPLY, JSON_PATCH, MERGE, STRATEGIC, unique

HANDLERS = Path(__file__).parent / "operator/handlers.py"
CRD = HANDLERS.with_name("crd.yaml")

NAMESPACES = "/api/v1/namespaces"
PODS = f"{NAMESPACES}/default/pods"


def things(version="v1", namespace="default"):
    return f"/apis/example.com/{version}/namespaces/{namespace}/things"


def thing(labels="", version="v1", set=None, **spec):
    """Return a new object for the webhooks named in `labels`. The webhook `set` puts `set` into its spec."""
    meta = {"name": unique("thing"), "labels": dict.fromkeys(labels.split(), "")}
    meta |= {"annotations": {"set": json.dumps(set)}} if set else {}
    return {"apiVersion": f"example.com/{version}", "kind": "Thing", "metadata": meta, "spec": spec}


def path_of(body, version="v1"):
    return f"{things(version)}/{body['metadata']['name']}"


def created(api, body):
    api.post(things(body["apiVersion"].partition("/")[2]), body).ok(201)
    return path_of(body)


def denial(name, message):
    return f'admission webhook "{name}.example.com" denied the request: {message}'


def apply(api, body, manager, **query):
    path = path_of(body, body["apiVersion"].partition("/")[2])
    return api.patch(path, body, APPLY, fieldManager=manager, **query)


def spec_owners(body):
    """Return the fields of the spec that each (manager, version) owns."""
    return {
        (one["manager"], one["apiVersion"].partition("/")[2]): sorted(key[2:] for key in spec if key != ".")
        for one in body["metadata"]["managedFields"]
        if (spec := one["fieldsV1"].get("f:spec", {})).keys() - {"."}
    }


def pod(label):
    meta = {"name": unique("pod"), "labels": {label: ""}}
    return {"metadata": meta, "spec": {"containers": [{"name": "main", "image": "main:1"}]}}


WEB = {"tier": "web"}
INVALID = 'Thing.example.com "NAME" is invalid: spec.replicas: Invalid value: '

# The arguments of `thing`, and either the stored spec or the status, reason and message of the rejection.
CREATES = {
    "allowed": ({"labels": "deny", "note": "yes"}, {"note": "yes", **WEB}),
    "denied": ({"labels": "deny", "note": "no"}, (403, "Forbidden", denial("deny", "not allowed"))),
    "not selected": ({"note": "no"}, {"note": "no", **WEB}),
    "denied with 422": ({"labels": "causes"}, (422, "Invalid", denial("causes", "bad note"))),
    "typed": ({"labels": "typed"}, (422, "Invalid", denial("typed", "spec.replicas: Field required"))),
    "mutated": ({"labels": "set", "set": {"note": "x"}}, {"note": "x", **WEB}),
    "mutation is pruned": ({"labels": "set", "set": {"unknown": 1}}, WEB),
    "mutation is defaulted": ({"labels": "set", "set": {"tier": None}, "tier": "db"}, WEB),
    "mutation repairs": ({"labels": "set", "set": {"replicas": 1}, "replicas": 500}, {"replicas": 1, **WEB}),
    "mutation breaks the schema": (
        {"labels": "set", "set": {"replicas": 500}},
        (422, "Invalid", f"{INVALID}500: spec.replicas in body should be less than or equal to 100"),
    ),
    "mutation precedes validation": (
        {"labels": "set deny", "set": {"note": "no"}},
        (403, "Forbidden", denial("deny", "not allowed")),
    ),
    "schema precedes validation": (
        {"labels": "deny", "note": "no", "replicas": 500},
        (422, "Invalid", f"{INVALID}500: spec.replicas in body should be less than or equal to 100"),
    ),
    "condition is true": ({"labels": "match", "replicas": 4}, (403, "Forbidden", denial("match", "never"))),
    "condition is false": ({"labels": "match", "replicas": 3}, {"replicas": 3, **WEB}),
    "condition fails": (
        {"labels": "match"},
        (
            403,
            "Forbidden",
            "things.example.com \"NAME\" is forbidden: expression 'object.spec.replicas > 3' resulted in error: "
            "no such key: replicas",
        ),
    ),
    "failed condition is ignored": ({"labels": "match-ignore"}, WEB),
    "timeout": ({"labels": "slow"}, (504, "Timeout", denial("slow", "the handler did not finish within 0.9 s"))),
    "timeout is ignored": ({"labels": "slow-ignore"}, WEB),
    "converted": ({"version": "v1alpha1", "size": 3}, {"replicas": 3, **WEB}),
    "converted for a webhook": (
        {"version": "v1alpha1", "labels": "set", "set": {"replicas": 4}, "size": 3},
        {"replicas": 4, **WEB},
    ),
    "converted for an old webhook": ({"labels": "alpha", "replicas": 1}, {"replicas": 2, **WEB}),
    "denied in another version": (
        {"version": "v1alpha1", "labels": "deny", "note": "no"},
        (403, "Forbidden", denial("deny", "not allowed")),
    ),
}

NO = {"spec": {"note": "no"}}

UPDATES = {
    "put": lambda api, body: api.put(path_of(body), {**api.get(path_of(body)).ok(), **NO}),
    "merge patch": lambda api, body: api.patch(path_of(body), NO, MERGE),
    "JSON patch": lambda api, body: api.patch(
        path_of(body), [{"op": "add", "path": "/spec/note", "value": "no"}], JSON_PATCH
    ),
    "apply": lambda api, body: apply(api, {**body, **NO}, "a"),
}


class Cases:
    @pytest.mark.parametrize("case", CREATES)
    @pytest.mark.parametrize("verb", ["create", "apply"])
    @pytest.mark.full(keep=8)
    def test_new_object(self, api, verb, case):
        arguments, expected = CREATES[case]
        body = thing(**arguments)
        version = arguments.get("version", "v1")
        response = api.post(things(version), body) if verb == "create" else apply(api, body, "a")
        stored = api.get(path_of(body))
        if isinstance(expected, dict):
            assert response.ok(201) == api.get(path_of(body, version)).ok()
            assert stored.ok()["spec"] == expected
        else:
            message = response.refused(expected[0])["message"].replace(body["metadata"]["name"], "NAME")
            assert (response.body["reason"], message, stored.status) == (*expected[1:], 404)

    @pytest.mark.parametrize("verb", UPDATES)
    def test_denied_update(self, api, verb):
        before = api.get(created(api, body := thing("deny"))).ok()
        response = UPDATES[verb](api, body)
        assert response.refused(403)["message"] == denial("deny", "not allowed")
        assert response.warnings == ["about to deny"]
        assert api.get(path_of(body)).ok() == before

    @pytest.mark.parametrize("verb", UPDATES)
    def test_mutated_update(self, api, verb):
        created(api, body := thing("once"))
        updated = UPDATES[verb](api, body).ok(200)
        assert (updated["metadata"]["annotations"], updated["metadata"]["generation"]) == ({"copy": "no"}, 2)
        assert api.get(path_of(body)).ok() == updated

    def test_denial_has_causes(self, api):
        body = thing("causes")
        assert api.post(things(), body).refused(422)["details"] == {
            "name": body["metadata"]["name"],
            "group": "example.com",
            "kind": "Thing",
            "causes": [{"reason": "FieldValueInvalid", "field": "spec.note", "message": "too dull"}],
        }

    def test_denial_precedes_a_name_conflict(self, api):
        created(api, body := thing("deny"))
        api.post(things(), {**body, **NO}).refused(403)

    def test_conflict_precedes_validation(self, api):
        stale = api.get(path := created(api, thing("deny"))).ok()
        api.patch(path, {"spec": {"replicas": 1}}).ok()
        api.put(path, {**stale, **NO}).refused(409)

    @pytest.mark.parametrize(
        ("label", "stamps", "status"), [("show-mutate", "", '{"a": 1}'), ("show", "name uid generation", "null")]
    )
    def test_request_for_a_create(self, api, label, stamps, status):
        body = thing(label, unknown=1) | {"status": {"a": 1}}
        body["metadata"]["generateName"] = body["metadata"].pop("name")
        response = api.post(things(), body, dryRun="All")
        assert response.warnings == [
            'unknown field "spec.unknown"',
            "create - example.com/v1 by admin dry",
            f"has {stamps}; status {status}",
            'new {"tier": "web"}',
            "old null",
        ]
        assert api.get(path_of(response.ok(201))).status == 404

    @pytest.mark.parametrize(("label", "status"), [("show-mutate", '{"a": 1}'), ("show", "null")])
    def test_request_for_an_update_in_another_version(self, api, label, status):
        created(api, body := thing(label, replicas=1))
        assert api.patch(path_of(body, "v1alpha1"), {"spec": {"size": 2}, "status": {"a": 1}}).warnings == [
            "update - example.com/v1 by admin",
            f"has name uid generation; status {status}",
            'new {"legacy": false, "replicas": 2, "tier": "web"}',  # not pruned
            'old {"replicas": 1, "tier": "web"}',
        ]

    def test_unknown_field_from_a_mutation_is_pruned_last(self, api):
        body = thing("set show", set={"unknown": 1})
        for generation, response in enumerate([api.post(things(), body), api.patch(path_of(body), {})], 1):
            assert response.warnings[2:3] == ['new {"tier": "web", "unknown": 1}']
            assert (response.ok()["spec"], response.body["metadata"]["generation"]) == (WEB, generation)

    def test_write_without_a_change_is_reviewed(self, api):
        before = api.get(path := created(api, thing("show"))).ok()
        response = api.patch(path, {})
        assert (response.ok(), response.warnings[0]) == (before, "update - example.com/v1 by admin")

    def test_either_object_may_match_the_selector(self, api):
        api.patch(created(api, thing("deny")), {"metadata": {"labels": None}, **NO}).refused(403)
        api.patch(created(api, thing()), {"metadata": {"labels": {"deny": ""}}, **NO}).refused(403)

    @pytest.mark.parametrize(("label", "copy"), [("once", "none"), ("again", "later")])
    def test_reinvocation(self, api, label, copy):
        stored = api.get(created(api, thing(f"{label} later"))).ok()
        assert (stored["spec"]["note"], stored["metadata"]["annotations"]) == ("later", {"copy": copy})

    def test_mutated_fields_have_no_manager(self, api):
        body = thing("set", set={"note": "x"}, replicas=1, tier="db")
        first = api.post(things(), body, fieldManager="a").ok()
        assert spec_owners(first) == {("a", "v1"): ["replicas", "tier"]}
        change = {"metadata": {"annotations": {"set": '{"note": "y"}'}}, "spec": {"replicas": 2}}
        second = api.patch(path_of(body), change, fieldManager="b").ok()
        assert spec_owners(second) == {("a", "v1"): ["tier"], ("b", "v1"): ["replicas"]}

    def test_repeated_apply_of_a_mutated_object_changes_nothing(self, api):
        body = thing("set", set={"note": "x"}, replicas=1)
        assert apply(api, body, "a").ok(201) == apply(api, body, "a").ok(200)

    def test_namespace_selector(self, api):
        name = unique("strict")
        api.post(NAMESPACES, {"metadata": {"name": name, "labels": {"strict": ""}}}).ok()
        assert api.post(things(namespace=name), thing()).refused(403)["message"] == denial("strict", "never")
        api.post(things(namespace="kube-system"), thing("deny", note="no")).ok()

    def test_only_all_namespaces_extends_a_webhook_to_kube_system(self, api):
        api.post(things(), thing("opt-out")).refused(403)
        api.post(things(namespace="kube-system"), thing("opt-out")).ok()
        api.post(things(namespace="kube-system"), thing("everywhere")).refused(403)

    def test_namespace_is_selected_by_its_own_labels(self, api):
        api.post(NAMESPACES, {"metadata": {"name": unique("a"), "labels": {"namespace": ""}}}).ok()
        labels = {"namespace": "", "refused": ""}
        api.post(NAMESPACES, {"metadata": {"name": unique("a"), "labels": labels}}).refused(403)

    def test_status_has_its_own_webhooks(self, api):
        path = created(api, thing("show show-status status"))
        response = api.patch(f"{path}/status", {"status": {"a": 1}})
        assert response.ok()["status"] == {"a": 1, "stamped": True}
        assert [line for line in response.warnings if " by " in line] == ["update status example.com/v1 by admin"]

    def test_scale_has_its_own_webhooks(self, api):
        path = created(api, thing("show", replicas=1))
        response = api.patch(f"{path}/scale", {"spec": {"replicas": 50}})
        assert (response.ok()["spec"], response.warnings) == ({"replicas": 10}, [])
        seven = {**response.body, "spec": {"replicas": 7}}
        assert api.put(f"{path}/scale", seven).refused(403)["message"] == denial("scale", "unlucky Scale")
        assert api.get(path).ok()["spec"]["replicas"] == 10

    def test_delete(self, api):
        kept, shown = created(api, thing("deny", note="no delete")), created(api, thing("show"))
        assert api.delete(kept).refused(403)["message"] == denial("deny", "not allowed")
        assert api.delete(shown, dryRun="All").warnings[0] == "delete - example.com/v1 by admin dry"
        assert api.delete(shown).warnings[0] == "delete - example.com/v1 by admin"
        assert (api.get(kept).status, api.get(shown).status) == (200, 404)

    def test_delete_collection_stops_at_a_denial(self, api):
        label = unique("group")
        bodies = sorted((thing(f"deny {label}") for _ in range(3)), key=path_of)
        bodies[1]["spec"]["note"] = "no delete"
        paths = [created(api, body) for body in bodies]
        api.delete(things(), labelSelector=label).refused(403)
        assert [api.get(path).status for path in paths] == [404, 200, 200]
        api.patch(paths[1], {"spec": {"note": None}}).ok()
        assert len(api.delete(things("v1alpha1"), labelSelector=label).ok()["items"]) == 2
        assert [api.get(path).status for path in paths] == [404, 404, 404]

    def test_built_in_kind_is_defaulted_after_a_mutation(self, api):
        stored = api.post(PODS, pod("sidecar")).ok()
        policies = [(one["name"], one["imagePullPolicy"]) for one in stored["spec"]["containers"]]
        assert policies == [("main", "IfNotPresent"), ("proxy", "IfNotPresent")]
        labelled = {"metadata": {"labels": {"a": "b"}}}
        assert api.patch(f"{PODS}/{stored['metadata']['name']}", labelled, STRATEGIC).ok()["spec"] == stored["spec"]

    def test_eviction_is_no_delete_request(self, api):
        name = api.post(PODS, pod("pod")).ok()["metadata"]["name"]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        labelled = {**eviction, "metadata": {"name": name, "labels": {"eviction": ""}}}
        api.delete(f"{PODS}/{name}").refused(403)
        assert api.post(f"{PODS}/{name}/eviction", labelled).refused(403)["message"] == denial("eviction", "never")
        api.post(f"{PODS}/{name}/eviction", eviction).ok()
        assert api.get(f"{PODS}/{name}").status == 404

    def test_eviction_is_a_dry_run_by_its_query_or_by_its_delete_options(self, api):
        name = api.post(PODS, pod("plain")).ok()["metadata"]["name"]
        path, meta = f"{PODS}/{name}/eviction", {"name": name, "labels": {"drain": ""}}
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": meta}
        assert api.post(path, eviction, dryRun="All").warnings == ["dry_run is True"]
        assert api.post(path, {**eviction, "deleteOptions": {"dryRun": ["All"]}}).warnings == ["dry_run is True"]
        assert api.get(f"{PODS}/{name}").status == 200
        assert api.post(path, {**eviction, "deleteOptions": {"dryRun": []}}).warnings == ["dry_run is False"]
        assert api.get(f"{PODS}/{name}").status == 404

    def test_reads_are_converted_and_not_defaulted(self, api):
        label = unique("group")
        bodies = sorted((thing(label, replicas=3) for _ in range(2)), key=path_of)
        for body in bodies:
            created(api, body)
        listed = api.get(things("v1alpha1"), labelSelector=label).ok()["items"]
        assert [(one["apiVersion"], one["spec"]) for one in listed] == [
            ("example.com/v1alpha1", {"size": 3, **WEB})
        ] * 2
        assert api.get(path_of(bodies[0], "v1alpha1")).ok() == listed[0]

    def test_apply_conflicts_across_versions(self, api):
        old = thing(version="v1alpha1", size=1)
        new = {**old, "apiVersion": "example.com/v1", "spec": {"replicas": 2}}
        apply(api, old, "a").ok()
        assert (
            apply(api, new, "b").refused(409)["message"]
            == 'Apply failed with 1 conflict: conflict with "a": .spec.size'
        )
        assert spec_owners(apply(api, new, "b", force="true").ok()) == {("b", "v1"): ["replicas"]}

    def test_apply_removes_a_field_that_it_set_in_another_version(self, api):
        old = thing(version="v1alpha1", size=1, note="a")
        new = {**old, "apiVersion": "example.com/v1", "spec": {"note": "a"}}
        apply(api, old, "a").ok()
        assert apply(api, new, "a").ok()["spec"] == {"note": "a", **WEB}

    def test_apply_keeps_a_field_that_another_manager_set_in_another_version(self, api):
        old = thing(version="v1alpha1", size=1)
        new = {**old, "apiVersion": "example.com/v1"}
        apply(api, old, "a").ok()
        apply(api, {**new, "spec": {"replicas": 1, "note": "b"}}, "b").ok()
        assert apply(api, {**new, "spec": {"note": "b"}}, "b").ok()["spec"] == {"replicas": 1, "note": "b", **WEB}

    def test_update_takes_a_field_from_a_manager_in_another_version(self, api):
        apply(api, old := thing(version="v1alpha1", size=1, note="a"), "a").ok()
        updated = api.patch(path_of(old), {"spec": {"replicas": 2}}, fieldManager="b").ok()
        assert spec_owners(updated) == {("a", "v1alpha1"): ["note"], ("b", "v1"): ["replicas"]}


class WatchCases:
    """Hold the cases that need a streaming response."""

    def test_watch_is_converted(self, api):
        label = unique("group")
        since = api.get(things()).ok()["metadata"]["resourceVersion"]
        with api.watch(things("v1alpha1"), labelSelector=label, resourceVersion=since) as watch:
            api.patch(path := created(api, thing(label, replicas=1)), {"spec": {"replicas": 2}}).ok()
            api.delete(path).ok()
            events = [(event["type"], event["object"]["spec"]["size"]) for event in (watch.next() for _ in range(3))]
        assert events == [("ADDED", 1), ("MODIFIED", 2), ("DELETED", 2)]
