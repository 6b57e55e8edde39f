"""
Testing: unmodified handlers in virtual time, against a faithful store.

    injector       the fake event injector: the one thing that most tests need
    town           several replicas of an operator
    histories      faults at random, for towns
    plugin         pytest's fixtures and options
    queues         the tests that every queue has to pass
    backlogs       those of a queue that several processes share
    embedded       an embedded API server in a thread
    kube           a real etcd and kube-apiserver, from envtest's binaries

and what the injector and the town are made of:

    cluster_edits  what a test does to the objects in the cluster
    observations   what a test may ask about the operator
    convergence    whether a kill in the middle changes where an operator ends
    gates          where a test holds a handler
    virtual        the event loop and its time
    process        an operator in that loop
    recorder       what was seen
    failures       what went wrong unnoticed
    references     how tests name objects
    definitions    the CRDs of typed classes and files
    guesses        permissive CRDs for all other resources
    collectors     Prometheus metrics of handlers that are loaded again
    sources        where handlers come from
    rerun          their modules, run again for a restart
    usage          what it asks of the API server
    patches        what a test has patched in them, kept over a restart
    ports          free ports for servers of tests

and the tests of backlogs:

    backlog_tools      their entries, and two clients for each
    backlog_holds      what is promised of objects that somebody runs
    backlog_histories  whatever several clients do

and the town alone:

    replica        one pod: its process, its clock, and what goes wrong with it
    timeline       what is due in the town's own time
    network        how long messages take, and where they are cut off
    wire           a process's connection to the API server
    api_server     the other end of it
    leases         Leases, changed by hand
    judge          whether two replicas can work on one object
    served         whether somebody has reconciled each object
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from opkit.testing._conformance.backlogs import BacklogConformance
    from opkit.testing._conformance.queues import QueueConformance
    from opkit.testing._injector import FakeEventInjector
    from opkit.testing._kube import KubeServer
    from opkit.testing._replicas.group import Town
    from opkit.testing._replicas.random_faults import disturb

__all__ = ["BacklogConformance", "FakeEventInjector", "KubeServer", "QueueConformance", "Town", "disturb"]

_MODULES = {
    "BacklogConformance": "_conformance.backlogs",
    "FakeEventInjector": "_injector",
    "KubeServer": "_kube",
    "QueueConformance": "_conformance.queues",
    "Town": "_replicas.group",
    "disturb": "_replicas.random_faults",
}


def __getattr__(name: str) -> Any:
    # The pytest plugin is imported by every test session of its environment: it must not load all of this.
    if name in _MODULES:
        return getattr(importlib.import_module(f"opkit.testing.{_MODULES[name]}"), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
