"""Test how a process finds its Pod and builds a unique identity."""

import random

import pytest

from opkit import PodIdentity


@pytest.mark.parametrize(
    ("environment", "pod", "place", "namespace"),
    [
        ({"POD_NAME": "op-0", "POD_NAMESPACE": "ns"}, "op-0", None, "ns"),
        ({"POD_NAME": "op-0", "POD_UID": "u"}, "op-0", None, None),
        ({"POD_NAME": "op-0", "POD_UID": "u", "CONTAINER_NAME": "main"}, "op-0", "u/main", None),
        ({"POD_NAME": "op-0", "CONTAINER_NAME": "main", "POD_NAMESPACE": ""}, "op-0", None, None),
    ],
)
def test_pod_identity_is_read_from_the_environment(environment, pod, place, namespace):
    """A StatefulSet reuses Pod names, so only the Pod UID and container name identify a container."""
    here = PodIdentity.here(environment)
    assert (here.pod, here.container_id, here.namespace) == (pod, place, namespace)


def test_name_is_not_empty_outside_a_pod():
    assert PodIdentity.here({}).pod


def test_identities_are_unique_even_with_equal_names():
    here, chance = PodIdentity("op-0"), random.Random(0)
    names = {here.identity(chance, name) for name in [None, None, "me", "me"]}
    assert len(names) == 4 and {name.partition("_")[0] for name in names} == {"op-0", "me"}
