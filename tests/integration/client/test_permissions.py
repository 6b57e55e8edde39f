"""Test that a 403 error names the verb, the resource and the missing RBAC rule."""

import asyncio

import pytest

from opkit import Resource
from opkit._client.permissions import with_rbac_hint
from opkit._core.api.protocol import ApiRequest
from opkit.errors import ApiError, Forbidden
from tests.integration.client.scripted import ScriptedServer, status_answer

APPLY = "application/apply-patch+yaml"
USER = 'User "system:serviceaccount:shop:op" cannot'
SHOP = "/apis/example.com/v1/namespaces/shop/webapps/a"


def said(message, method="patch", path=SHOP, **request):
    return str(with_rbac_hint(Forbidden(message), method, path, **request))


@pytest.mark.parametrize(
    "message",
    [
        'webapps.example.com "a" is forbidden: ',
        f'webapps.example.com "a" is forbidden: {USER} create resource "webapps" in API group "example.com" in the '
        'namespace "shop"',
        "",
    ],
    ids=["older", "newer", "nothing"],
)
def test_an_apply_without_create_names_both_verbs(message):
    """Older servers don't name the missing verb."""
    explanation = said(message, media_type=APPLY)
    assert "apply needs both patch and create (create is missing)" in explanation
    assert explanation.endswith(
        "add to a Role in the namespace shop: {apiGroups: [example.com], resources: [webapps], verbs: [patch, create]}"
    )
    assert "\n" not in explanation and "forbidden:;" not in explanation


def test_an_apply_without_patch_names_both_verbs():
    """Otherwise granting one verb would only lead to a 403 for the other."""
    explanation = said(
        f'{USER} patch resource "webapps" in API group "example.com" in the namespace "shop"', media_type=APPLY
    )
    assert "(patch is missing)" in explanation and "verbs: [patch, create]" in explanation


def rule(verbs, resource, group='""', where="a Role in the namespace n"):
    return f"add to {where}: {{apiGroups: [{group}], resources: [{resource}], verbs: [{verbs}]}}"


@pytest.mark.parametrize(
    "method, path, params, expected",
    [
        ("get", "/api/v1/namespaces/n/pods/a", {}, rule("get", "pods")),
        ("get", "/api/v1/namespaces/n/pods", {}, rule("list", "pods")),
        ("get", "/api/v1/pods", {}, rule("list", "pods", where="a ClusterRole")),
        ("get", "/api/v1/pods", {"watch": "true"}, rule("list, watch", "pods", where="a ClusterRole")),
        ("post", "/api/v1/namespaces/n/pods", {}, rule("create", "pods")),
        ("put", "/api/v1/namespaces/n/pods/a", {}, rule("update", "pods")),
        ("patch", "/api/v1/namespaces/n/pods/a/status", {}, rule("patch", "pods/status")),
        ("delete", "/api/v1/namespaces/n/pods/a", {}, rule("delete", "pods")),
        ("delete", "/api/v1/namespaces/n/pods", {}, rule("deletecollection", "pods")),
        ("get", "/api/v1/namespaces/n", {}, rule("get", "namespaces")),
        ("get", "/api/v1/namespaces", {}, rule("list", "namespaces", where="a ClusterRole")),
        ("patch", "/api/v1/namespaces/n/status", {}, rule("patch", "namespaces/status")),
        ("put", "/api/v1/namespaces/n/finalize", {}, rule("update", "namespaces/finalize")),
        ("patch", "/apis/g.io/v1/things/a", {}, rule("patch", "things", "g.io", "a ClusterRole")),
    ],
)
def test_rule_is_derived_from_the_method_and_path(method, path, params, expected):
    assert said('things "a" is forbidden: ', method, path, params=params).endswith(f"is forbidden; {expected}")


def test_applying_a_status_needs_only_patch():
    explanation = said('webapps "a" is forbidden: ', path=f"{SHOP}/status", media_type=APPLY)
    assert "resources: [webapps/status], verbs: [patch]" in explanation and "create" not in explanation


def test_server_message_takes_precedence_over_the_path():
    explanation = said(f'x is forbidden: {USER} list resource "pods/log" in API group "" at the cluster scope')
    assert explanation.endswith(rule("list", "pods/log", where="a ClusterRole"))


def test_non_resource_path_gets_a_non_resource_url_rule():
    explanation = said(f'forbidden: {USER} get path "/metrics"', "get", "/metrics")
    assert explanation.endswith("add to a ClusterRole: {nonResourceURLs: [/metrics], verbs: [get]}")


def test_block_owner_deletion_needs_update_on_the_owners_finalizers():
    owner = {"apiVersion": "example.com/v1", "kind": "WebApp", "name": "a", "uid": "u", "blockOwnerDeletion": True}
    message = (
        'services "a" is forbidden: cannot set blockOwnerDeletion if an ownerReference refers to a resource you '
        "can't set finalizers on: , <nil>"
    )
    explanation = said(
        message, "post", "/api/v1/namespaces/n/services", payload={"metadata": {"ownerReferences": [owner]}}
    )
    assert (
        "{apiGroups: [example.com], resources: [PLURAL/finalizers], verbs: [update]}" in explanation
        and "WebApp" in explanation
    )
    for odd in (None, [], {}, {"metadata": None}, {"metadata": {"ownerReferences": [1]}}):
        assert "[PLURAL/finalizers]" in said(message, payload=odd)


@pytest.mark.parametrize(
    "message",
    [
        "unable to create new content in namespace gone because it is being terminated",
        'pods "a" is forbidden: exceeded quota: q, requested: pods=1, used: pods=1, limited: pods=1',
        'admission webhook "w.example.com" denied the request: no',
        'pods "a" is forbidden: violates PodSecurity "restricted:latest": runAsNonRoot != true',
    ],
    ids=["terminating", "quota", "webhook", "security"],
)
def test_403_unrelated_to_rbac_is_unchanged(message):
    error = Forbidden(message)
    assert with_rbac_hint(error, "post", "/api/v1/namespaces/n/pods", media_type=APPLY) is error


@pytest.mark.parametrize(
    "error", [ApiError("x", status=500), ApiError("x", status=401), Forbidden("", reason="NotLeading")]
)
def test_other_errors_are_unchanged(error):
    assert with_rbac_hint(error, "get", "/api/v1/pods") is error


def test_explained_error_keeps_its_details():
    error = with_rbac_hint(Forbidden("", details={"name": "a"}), "get", "/api/v1/pods")
    assert isinstance(error, Forbidden) and error.details == {"name": "a"} and error.status == 403


def test_client_adds_the_missing_rule_to_a_403():

    async def main():
        async with asyncio.timeout(20), ScriptedServer() as server:
            message = 'configmaps "shop" is forbidden: '
            server.on("PATCH", "/api/v1/namespaces/n/configmaps/shop", status_answer(403, "Forbidden", message))
            cluster = await server.cluster()
            with pytest.raises(Forbidden) as caught:
                await cluster.send(
                    ApiRequest(
                        "apply", Resource("", "v1", "configmaps", kind="ConfigMap"), "shop", "n", body={}, manager="me"
                    )
                )
            return str(caught.value), len(server.asked)

    explanation, times = asyncio.run(main())
    assert explanation == (
        '403 Forbidden: configmaps "shop" is forbidden; '
        "server-side apply needs both patch and create (create is missing): add to "
        'a Role in the namespace n: {apiGroups: [""], resources: [configmaps], verbs: [patch, create]}'
    )
    assert times == 1
