"""Where a process runs, and what tells it from all others."""

import random

import pytest

from opkit._leaderelection.pod_identity import PodIdentity


@pytest.mark.parametrize(
    ("environment", "pod", "place", "namespace"),
    [
        ({"POD_NAME": "op-0", "POD_NAMESPACE": "ns"}, "op-0", None, "ns"),
        ({"POD_NAME": "op-0", "POD_UID": "u"}, "op-0", None, None),
        ({"POD_NAME": "op-0", "POD_UID": "u", "CONTAINER_NAME": "main"}, "op-0", "u/main", None),
        ({"POD_NAME": "op-0", "CONTAINER_NAME": "main", "POD_NAMESPACE": ""}, "op-0", None, None),
    ],
)
def test_a_process_is_found_by_its_environment(environment, pod, place, namespace):
    """A name proves nothing, since a StatefulSet gives it again: only UID and container together are one place."""
    here = PodIdentity.here(environment)
    assert (here.pod, here.place, here.namespace) == (pod, place, namespace)


def test_outside_of_a_pod_the_machine_has_a_name():
    """It is never empty."""
    assert PodIdentity.here({}).pod


def test_no_two_processes_have_one_identity():
    """Whatever names they were given."""
    here, chance = PodIdentity("op-0"), random.Random(0)
    names = {here.identity(chance, name) for name in [None, None, "me", "me"]}
    assert len(names) == 4 and {name.partition("_")[0] for name in names} == {"op-0", "me"}
