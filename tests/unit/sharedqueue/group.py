"""Run several operator processes with one shared queue in virtual time."""

import asyncio
import contextvars
import copy
import random
import weakref

from opkit import Role, Settings
from opkit._sharedqueue.backends.memory import Data, MemoryBackend
from opkit.testing import FakeEventInjector
from tests.support.internals import Gates, Process, ProcessConnection

_OWNER = contextvars.ContextVar("owner", default=None)


class Member(Process):
    """Run one of several processes in an event loop, and track the tasks that descend from it."""

    owners = weakref.WeakKeyDictionary()

    def __init__(self, *, loop, **options):
        loop.set_task_factory(self._make_task)
        contextvars.copy_context().run(self._start, loop, options)

    def _start(self, loop, options):
        self._me = object()
        _OWNER.set(self._me)
        super().__init__(loop=loop, **options)

    @classmethod
    def _make_task(cls, loop, coroutine, **options):
        task = asyncio.Task(coroutine, loop=loop, **options)
        cls.owners[task] = _OWNER.get()
        return task

    def _tasks(self):
        return [task for task in asyncio.all_tasks(self._loop) if self.owners.get(task) is self._me]


class Group(FakeEventInjector):
    """Run a watcher and any number of additional processes with the same handlers."""

    def __init__(self, handlers, settings=None, *, role=Role.WATCH, seed=0):
        self.data = Data()
        self.processes = {}
        super().__init__(handlers, self._settings_of(role, settings), seed)

    def _settings_of(self, role, settings):
        settings = copy.deepcopy(settings or Settings())
        settings.queue.strategy, settings.queue.role = MemoryBackend(self.data), role
        return settings

    def _make(self, settings, seed, gates):
        return Member(
            loop=self._loop,
            cluster=ProcessConnection(self.store, faults=self._faults, bookmark_interval=None),
            registry=self._code.registry,
            settings=settings,
            observers=[self._recorder],
            gates=gates,
            seed=seed,
            start=self._start,
        )

    def _new_process(self):
        return self._make(self._settings, self.seed, self._gates)

    def start(self, name, role=Role.WORK, settings=None):
        """Start a process under this name."""
        seed = random.Random(name).getrandbits(32)
        process = self.processes[name] = self._make(self._settings_of(role, settings), seed, Gates())
        self._loop.run_now()
        return process

    @property
    def operator(self):
        """The injector's own operator, which watches."""
        return self._process.operator

    @property
    def watcher(self):
        """The watcher's connection to the queue."""
        return self._settings.queue.strategy

    def cut(self, *names, off=True):
        """Disconnect these processes from the queue, or reconnect them."""
        for name in names:
            self.processes[name].operator.settings.queue.strategy.is_cut = off

    def close(self):
        for process in self.processes.values():
            process.kill()
        super().close()

    def waiting(self):
        """Return the names of the queued objects, excluding distant resyncs."""
        soon = self.now + 1000
        return sorted(entry.name for entry in self.data.waiting.values() if entry.request.due <= soon)


class Runs:
    """Record the calls of a slow handler."""

    def __init__(self, seconds=1.0):
        self.seconds = seconds
        self.names = []
        self.going_on = set()
        self.at_once = []
        """Objects that were reconciled twice concurrently; must stay empty."""

    async def run(self, name):
        if name in self.going_on:
            self.at_once.append(name)
        self.going_on.add(name)
        self.names.append(name)
        try:
            await asyncio.sleep(self.seconds)
        finally:
            self.going_on.discard(name)


def settings(**options):
    """Return settings with these values; `queue__visibility_timeout=3.0` sets `settings.queue.visibility_timeout`."""
    made = Settings()
    for name, value in options.items():
        branch, _, field = name.rpartition("__")
        setattr(getattr(made, branch) if branch else made, field, value)
    return made


def add(group, count):
    """Create `count` Secrets and return their names."""
    names = [f"s{number:03}" for number in range(count)]
    for name in names:
        group.add("secrets", name)
    return names
