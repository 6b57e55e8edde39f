"""Test the in-memory backend against the conformance suite."""

from opkit._sharedqueue.backends.memory import Data, MemoryBackend
from opkit.testing import QueueBackendConformance


class TestMemoryBackend(QueueBackendConformance):
    _data = {}

    def make_backend(self, name):
        return MemoryBackend(self._data.setdefault(name, Data()))
