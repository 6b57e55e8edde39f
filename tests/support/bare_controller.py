"""Provide a controller that has only the state for settling a run."""

import collections
from types import SimpleNamespace

import opkit
from opkit._core.api.resource import TrackedResource
from opkit._runtime.conditions.error_tracker import ErrorTrackers
from opkit._runtime.controller.controller import Controller
from opkit._runtime.patching.unsent import UnsentPatches
from opkit._runtime.resource.object_state import ObjectState


class BareController(Controller):
    def __init__(self, resource, retry_policy, now, writer=None):
        self.full_name = "controller"
        self.resource = TrackedResource(resource)
        self.retry_policy = retry_policy
        self.now = lambda: now
        self.writer = writer
        self.settings = opkit.Settings()
        self.settings.events.failures = False
        self.runtime = SimpleNamespace(random=SimpleNamespace(random=lambda: 0.5))
        self.selector = SimpleNamespace(field_manager="me")
        self.kind = SimpleNamespace(unsent=UnsentPatches(writer))
        self.errors = SimpleNamespace(group=ErrorTrackers())
        self.objects = collections.defaultdict(ObjectState)
        self.last_runs = {}
        self.failing = {}
        self.not_ready = {}
        self.terminating = {}
        self.conflicts = {}
        self.throttle = None
