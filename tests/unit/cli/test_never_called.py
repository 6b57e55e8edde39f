"""Test the notes of `opkit check` and `opkit generate` about declarations that can never take effect."""

import json

import pytest

HANDLERS = """
import opkit

@opkit.resource("example.com", "v1", "policies", crd=True)
class Policy(opkit.Object): ...

@opkit.reconcile("v1", "secrets")
def secret(): ...

def handler(): ...
opkit.%s(handler)
"""

CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
spec:
  group: example.org
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - {name: v1, served: true, subresources: {status: {}}}
  - {name: v2, served: false}
"""


@pytest.fixture
def notes(write, opkit_command):
    def notes(declaration):
        write({"crd.yaml": CRD}, handlers=HANDLERS % declaration)
        result = opkit_command("check", "-o", "json")
        assert result.exit_code == 0, result.output
        return json.loads(result.stdout)["notes"]

    return notes


@pytest.mark.parametrize(
    ("declaration", "note"),
    [
        ('validate("deployments", subresource="scale", label_selector="a=b")', "never called: label_selector="),
        ('mutate("a.io", "v1", "others", subresource="scale", label_selector="a")', "never called: label_selector="),
        ('validate("pods", subresource="eviction", label_selector="a")', "read the object with cluster.get()"),
        ('validate("pods", subresource="binding", label_selector="!a")', "is called for all objects: label_selector="),
        ('validate("serviceaccounts", subresource="token", label_selector="a")', "the token request, which lacks"),
        ('validate("v1", "bindings", label_selector="a")', "the binding request, which lacks"),
        ('validate("pods", label_selector="a=b,a=c")', "no labels meet all of label_selector"),
        ('validate("pods", namespace_selector="a,!a")', "no labels meet all of namespace_selector"),
        ('validate("nodes", namespace_selector="a")', "nodes are cluster-scoped"),
        ('validate("pods", namespace_selector="kubernetes.io/metadata.name=kube-system")', "all_namespaces=True"),
        ('validate("pods", subresource="status", operations=["create"])', 'use operations=["update"]'),
        ('validate("widgets", subresource="status", operations=["update", "delete"])', "never called for a deletion"),
        ('validate("deployments", subresource="scale", operations=["delete"])', "gets no delete requests"),
        ('validate("pods", subresource="eviction", operations=["update"])', 'use operations=["create"]'),
        ('validate("v1", "bindings", operations=["update"])', 'use operations=["create"]'),
        ('validate("pods", subresource="log")', "can only be read"),
        ('validate("daemonsets", subresource="scale")', 'has no subresource scale; use "status"'),
        ('validate("configmaps", subresource="status")', "has no subresource status; remove subresource="),
        ('validate(Policy, subresource="scale")', "policies.example.com has no subresource scale"),
        ('validate("widgets", subresource="scale")', "as its file defines it, has no subresource scale"),
        ('validate("validatingwebhookconfigurations")', "does not send validatingwebhookconfigurations"),
        ('mutate("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies")', "does not send"),
        ('validate("authentication.k8s.io", "v1", "tokenreviews")', "never called on Kubernetes 1.37"),
        ('validate("v1", "podz")', "no resource podz in the core group; use pods"),
        ('validate("v1", "deployments")', "use deployments in the group apps"),
        ('validate("core", "v1", "pods")', "use pods in the core group"),
        ('validate("apps", "v1", "widgets")', "no resource widgets in the group apps"),
        ('validate("networking.k8s.io", "v1", "networkpolicys")', "use networkpolicies"),
        ('validate("apps", "v2", "deployments")', "does not serve deployments as v2; use v1"),
        ('validate("rbac.authorization.k8s.io", "v2", "roles")', "does not serve roles as v2"),
        ('validate("example.com", "v1", "policys")', "unless another CRD defines it, use policies"),
        ('validate("example.org", "v2", "widgets")', "does not serve v2; use v1"),
        ('reconcile("apps", "v1", "deploymnets")', "handler() is never called: Kubernetes has no resource"),
        ('reconcile("example.com", "v2", "policies")', "policies.example.com does not serve v2"),
        ('reconcile("authentication.k8s.io", "v1", "tokenreviews")', "can't be watched"),
        ('reconcile(Policy, owns=["jobs.apps"])', "can't own jobs.apps"),
        ('secondary("v1", "configmapz", of="secrets")', "use configmaps"),
        ('references("example.org", "v1", "wigdets", of="secrets")', "use widgets"),
        ('convert("example.com", "policies", from_="v0", to="v1")', "has no version v0"),
    ],
)
@pytest.mark.full(keep=5)
def test_declaration_without_effect_gets_a_note(notes, declaration, note):
    (found,) = notes(declaration)
    assert found.startswith("handlers.py:10: ") and note in found


@pytest.mark.parametrize(
    "declaration",
    [
        'validate("deployments", subresource="scale", namespace_selector="a")',
        'validate("pods", subresource="eviction")',
        'validate("pods", subresource="status", label_selector="a")',
        'validate("pods", subresource="ephemeralcontainers", label_selector="a")',
        'validate("services", subresource="status", operations=["create"])',
        'validate("namespaces", subresource="finalize", namespace_selector="a")',
        'validate("pods", namespace_selector="kubernetes.io/metadata.name=kube-system", all_namespaces=True)',
        'validate("certificates.k8s.io", "v1", "certificatesigningrequests", subresource="approval")',
        'validate("subresources.example.net", "v1", "machines", subresource="start", operations=["create"])',
        'validate("batch", "v1beta1", "cronjobs")',
        'validate("extensions", "v1beta1", "ingresses")',
        'validate("policy", "v1beta1", "podsecuritypolicies")',
        'validate("networking.k8s.io", "v1alpha1", "adminnetworkpolicies")',
        'validate("resource.k8s.io", "v1alpha2", "resourceclasses")',
        'validate("example.com", "v1", "clusterpolicies")',
        'validate("example.org", "v1", "gadgets")',
        'reconcile("serving.knative.dev", "v1", "services")',
        'reconcile("metrics.k8s.io", "v1beta1", "pods")',
        'reconcile("storage.k8s.io", "v1", "CSIDriver")',
        'reconcile("networking.k8s.io", "v1", "IPAddress")',
        'reconcile("example.com", "v1", "policy")',
        'reconcile("unknowns", owns=["deploy", "csr.certificates.k8s.io"])',
    ],
)
@pytest.mark.full(keep=4)
def test_declaration_that_may_take_effect_gets_no_note(notes, declaration):
    assert notes(declaration) == []


def test_conversion_of_a_misspelled_resource_gets_a_note(notes):
    convert = 'convert("example.org", "widget", from_="%s", to="%s")'
    found = notes(f"{convert % ('v1', 'v2')}(handler); opkit.{convert % ('v2', 'v1')}")
    assert ["use widgets" in one for one in found] == [True, True]


@pytest.mark.parametrize("command", ["check", "generate"])
def test_note_does_not_fail_the_command(write, opkit_command, command):
    write(handlers=HANDLERS % 'validate("deployments", subresource="scale", label_selector="a=b")')
    result = opkit_command(command)
    assert (result.exit_code, "handler.deployments.apps is never called" in result.stderr) == (0, True)
