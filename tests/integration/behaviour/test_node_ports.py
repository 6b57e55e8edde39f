"""Test the allocation of node ports, which all Services of a cluster share."""

import pytest

from tests.support.client import APPLY

from .conftest import Collection

pytestmark = pytest.mark.kube_version("==1.37")

# Automatic allocation uses the ports below 30086 last, so other tests do not take these.
PORT, OTHER = 30010, 30011
TAKEN = "provided port is already allocated"
OUTSIDE = "provided port is not in the valid range. The range of valid ports is 30000-32767"


@pytest.fixture
def services(api, namespace):
    collection = Collection(api, "services", "Service", namespace, group="")
    yield collection
    for name in collection.names():
        api.delete(collection.at(name)).ok()


def exposed(*numbers, type="NodePort"):
    ports = [{"name": f"p{index}", "port": 80 + index, "nodePort": number} for index, number in enumerate(numbers)]
    return {"type": type, "ports": ports}


def health_checked(number):
    return {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": number}


PLAIN = {"ports": [{"name": "p0", "port": 80}]}


def write(services, verb, spec, **query):
    """Write the Service `b` with this spec. Updates and patches start from a ClusterIP Service."""
    api, body = services.api, services.body("b", {**PLAIN, **spec})
    if verb == "create":
        return api.post(services.path, body, **query)
    if verb == "apply":
        return api.patch(services.at("b"), body, type=APPLY, fieldManager="test", **query)
    services.create("b", PLAIN)
    return (api.put if verb == "update" else api.patch)(services.at("b"), body, **query)


def assert_invalid(response, index, number, problem, name="b"):
    status = response.refused(422, reason="Invalid")
    field, message = f"spec.ports[{index}].nodePort", f"Invalid value: {number}: {problem}"
    assert status["message"] == f'Service "{name}" is invalid: {field}: {message}'
    assert status["details"]["causes"] == [{"reason": "FieldValueInvalid", "message": message, "field": field}]


VERBS = pytest.mark.parametrize("verb", ["create", "update", "patch", "apply"])
DRY_RUNS = pytest.mark.parametrize("query", [{}, {"dryRun": "All"}], ids=["stored", "dry-run"])


@VERBS
@DRY_RUNS
def test_taken_port_is_rejected(services, verb, query):
    services.create("a", exposed(PORT))
    assert_invalid(write(services, verb, exposed(OTHER, PORT), **query), 1, PORT, TAKEN)
    services.create("c", exposed(OTHER))  # the rejected request took nothing


@VERBS
@DRY_RUNS
def test_taken_health_check_port_is_an_internal_error(services, verb, query):
    services.create("a", exposed(PORT))
    status = write(services, verb, health_checked(PORT), **query).refused(500, reason="InternalError")
    problem = f"failed to allocate requested HealthCheck NodePort {PORT}: {TAKEN}"
    assert status["message"] == f"Internal error occurred: {problem}"


def test_health_check_port_is_taken_in_all_namespaces(api, services):
    services.create("a", {**PLAIN, **health_checked(PORT)})
    elsewhere = Collection(api, "services", "Service", "default", group="")
    assert_invalid(write(elsewhere, "create", exposed(PORT)), 0, PORT, TAKEN)


def test_health_check_port_is_immutable(services):
    services.create("a", {**PLAIN, **health_checked(PORT)})
    status = services.api.patch(services.at("a"), {"spec": health_checked(OTHER)}).refused(422)
    assert status["message"] == 'Service "a" is invalid: spec.healthCheckNodePort: Forbidden: field is immutable'


def test_health_check_port_differs_from_the_ports_of_its_own_service(services):
    assert TAKEN in write(services, "create", {**exposed(PORT), **health_checked(PORT)}).refused(500)["message"]


@VERBS
@pytest.mark.parametrize("number", [29999, 32768, 70000])
def test_port_outside_the_range_is_rejected(services, verb, number):
    assert_invalid(write(services, verb, exposed(number)), 0, number, OUTSIDE)


def test_health_check_port_outside_the_range_is_rejected(services):
    assert write(services, "create", health_checked(80)).refused(500)["message"].endswith(f"NodePort 80: {OUTSIDE}")


def test_dry_run_takes_no_port_and_does_not_check_the_range(services):
    write(services, "create", exposed(PORT, 80), dryRun="All").ok(201)
    write(services, "create", exposed(PORT)).ok(201)


def test_taken_port_is_reported_before_a_taken_name_and_other_errors(services):
    services.create("b", exposed(PORT))
    assert_invalid(write(services, "create", exposed(PORT)), 0, PORT, TAKEN)
    assert_invalid(write(services, "create", {**exposed(PORT), "sessionAffinity": "x"}), 0, PORT, TAKEN)


@pytest.mark.parametrize(
    "change",
    [None, {"type": "ClusterIP"}, {"type": "ExternalName", "externalName": "example.com"}, exposed(OTHER)],
    ids=["deleted", "ClusterIP", "ExternalName", "another-port"],
)
@pytest.mark.parametrize("type", ["NodePort", "LoadBalancer"])
def test_port_is_free_once_its_service_no_longer_has_it(services, type, change):
    services.create("a", exposed(PORT, type=type))
    if change is None:
        services.api.delete(services.at("a")).ok()
    else:
        services.patch("a", {"spec": change})
    assert services.create("b", exposed(PORT))["spec"]["ports"][0]["nodePort"] == PORT


def test_health_check_port_is_free_once_the_policy_changes(services):
    services.create("a", {**PLAIN, **health_checked(PORT)})
    services.patch("a", {"spec": {"externalTrafficPolicy": "Cluster"}})
    assert services.create("b", exposed(PORT))["spec"]["ports"][0]["nodePort"] == PORT


def test_terminating_service_keeps_its_port(services):
    services.create("a", exposed(PORT), metadata={"finalizers": ["example.com/x"]})
    services.api.delete(services.at("a")).ok()
    assert_invalid(write(services, "create", exposed(PORT)), 0, PORT, TAKEN)
    services.patch("a", {"metadata": {"finalizers": None}})
    write(services, "create", exposed(PORT)).ok(201)


def test_service_may_swap_its_own_ports(services):
    services.create("a", exposed(PORT, OTHER))
    ports = services.patch("a", {"spec": exposed(OTHER, PORT)})["spec"]["ports"]
    assert [port["nodePort"] for port in ports] == [OTHER, PORT]


@pytest.mark.parametrize("given", [{}, {"nodePort": PORT}], ids=["automatic", "requested"])
def test_protocols_of_one_port_share_a_node_port(services, given):
    ports = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP", **given}]
    spec = {"type": "NodePort", "ports": ports}
    tcp, udp = made = services.create("a", spec)["spec"]["ports"]
    assert tcp["nodePort"] == udp["nodePort"] == given.get("nodePort", tcp["nodePort"])
    ports[1].pop("nodePort", None)
    assert services.api.put(services.at("a"), services.body("a", spec)).ok(200)["spec"]["ports"] == made


def test_different_ports_of_a_new_service_cannot_share_a_node_port(services):
    assert_invalid(write(services, "create", exposed(PORT, PORT)), 1, PORT, TAKEN)


def test_automatic_ports_are_distinct_and_leave_the_lowest_ones_free(services):
    spec = {"type": "NodePort", "ports": [{"name": f"p{number}", "port": number} for number in range(1, 61)]}
    numbers = [port["nodePort"] for name in "abcd" for port in services.create(name, spec)["spec"]["ports"]]
    assert len(set(numbers)) == 240 and min(numbers) >= 30086
