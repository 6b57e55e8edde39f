"""Test the in-memory backend against the conformance suite."""

from opkit._workqueue.backends.memory import Data, MemoryBacklog
from opkit.testing import BacklogConformance


class TestMemoryBacklog(BacklogConformance):
    _data = {}

    def make_backlog(self, name):
        return MemoryBacklog(self._data.setdefault(name, Data()))
