"""Test a full range of node ports, and the node ports in state files. The conformance suite has the other rules."""

import json

import pytest

from opkit._apiserver.embedded import state
from opkit.errors import ApiError
from tests.unit.apiserver.http.conftest import new_store


def create(store, name, *numbers):
    """Create a Service with these node ports, in which 0 stands for any, and return the ports that it gets."""
    ports = [{"name": f"p{index}", "port": 1 + index, "nodePort": number} for index, number in enumerate(numbers)]
    body = {"metadata": {"name": name}, "spec": {"type": "NodePort", "ports": ports}}
    return node_ports(store.create(store.endpoint("", "v1", "services"), body, "default"))


def node_ports(record):
    return [port["nodePort"] for port in record.body()["spec"]["ports"]]


def test_automatic_allocation_finds_the_last_free_port_and_then_fails(store):
    create(store, "most", *(number for number in range(30000, 32768) if number not in (30005, 31000)))
    assert create(store, "last", 0, 0) == [31000, 30005]
    with pytest.raises(ApiError, match="failed to allocate a nodePort: range is full"):
        create(store, "more", 0)


@pytest.mark.parametrize("format", [1, 2])
@pytest.mark.parametrize("number", [30080, 8080], ids=["taken", "outside-the-range"])
def test_services_of_an_old_state_file_keep_a_port_that_would_be_rejected(store, tmp_path, format, number):
    create(store, "a", 30080)
    create(store, "b", 30081)
    path = tmp_path / "state"
    state.save(path, store.version, store.all_records())
    header, _, objects = path.read_text().partition("\n")
    header = json.dumps({**json.loads(header), "opkit-state": format})
    path.write_text(f"{header}\n" + objects.replace('"nodePort":30081', f'"nodePort":{number}'))

    restored = state.open_store(path, lambda is_empty: new_store(is_empty=is_empty))
    services = restored.endpoint("", "v1", "services")
    assert node_ports(restored.patch(services, "b", "default", {"spec": {"type": "LoadBalancer"}})) == [number]
    restored.delete(services, "b", "default")
    with pytest.raises(ApiError, match="provided port is already allocated"):
        create(restored, "c", 30080)
    restored.delete(services, "a", "default")
    assert create(restored, "c", 30080) == [30080]
