"""Provide the setup, error collection and teardown that `FakeEventInjector` and `ReplicaGroup` share."""

import abc
import asyncio
import contextlib
import datetime
import functools
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any

from opkit._apiserver.store import ClusterStore
from opkit._apiserver.webhooks.exchange import Call, Exchange, Outcome
from opkit._core.api import namespace_patterns
from opkit._core.config.settings import Settings
from opkit._registry.plan.simulated_webhooks import registration
from opkit.errors import OpkitError
from opkit.testing._cluster.history import History
from opkit.testing._cluster.recorder import Recorder
from opkit.testing._cluster.references import NameResolver
from opkit.testing._failures import verify
from opkit.testing._loading.load_once import ModuleNames
from opkit.testing._loading.sources import HandlerModules, Handlers, Paths, locate, reject_further_handlers
from opkit.testing._operator.hints import about_loads, about_threads, with_causes
from opkit.testing._operator.observations import Records
from opkit.testing._operator.process import Process
from opkit.testing._operator.webhooks import WebhookControls, WebhookTransport
from opkit.testing._real_io.thread_pools import intercept_shutdown
from opkit.testing._release import Release
from opkit.testing._requests.hooks import MethodCall
from opkit.testing._time.loop import VirtualLoop
from opkit.testing._time.sleep import no_real_sleep
from opkit.testing._time.sockets import LoopWithoutSockets, explained
from opkit.testing._time.wall_clock import START
lazy from opkit.testing._operator.kopf_globals import KopfGlobals
lazy from opkit.testing._real_io.loop import RealIOLoop
lazy from opkit.testing._requests.rbac import Authorizer, GeneratedRoles

STARTUP_TIMEOUT = 600.0
"""The virtual seconds for which a test's request waits for the startup handlers, if it needs a webhook."""

# The recorded methods that let the operator run. The others change the cluster.
_STEPS = frozenset({"drain", "advance", "settle", "trigger", "restart", "lose_leadership", "gain_leadership"})


class Harness(Records, abc.ABC):
    """Manage a test's handler modules, cluster and event loops, and raise the errors from outside handler calls."""

    runs = 0
    """How often any operator has been run, which tells the fault search about tests that it can't repeat."""

    def __init__(
        self,
        handlers: Handlers | HandlerModules,
        settings: Settings | None,
        seed: int,
        start: datetime.datetime | None,
        *,
        namespaces: Sequence[str],
        clients: Mapping[str, Any] | None,
        collect_garbage: bool,
        crds: Paths,
        production_pruning: bool,
        production_rbac: bool,
        installation: str | None,
        real_io: bool,
        real_timeout: float | None,
        load_once: ModuleNames,
        now: Callable[[], float],
    ) -> None:
        reject_further_handlers(settings)
        self.seed = seed
        self.history = History()
        """The calls that the test has made on this object so far, which `check_converges` replays."""
        self._settings = settings or Settings()
        self._start = start or START
        self._namespaces = self._given_namespaces = tuple(namespaces)
        self._clients = clients
        self._collect_garbage = collect_garbage
        self._production_pruning = production_pruning
        self._production_rbac = production_rbac
        self._authorizer: Authorizer | None = None
        self._kopf: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext
        self._transport = WebhookTransport(self)
        self._project_crds: Sequence[Path] = ()
        """The paths in the ini option `opkit_crds`, which count for each release."""
        self._initial_installation = installation
        self._real_io = real_io
        self._real_timeout = real_timeout
        self._now = now
        self._loops: list[VirtualLoop] = []
        self._task_errors: list[BaseException] = []
        self._raised: list[BaseException] = []
        self._closed = False
        self._has_run = False
        self._remote_hosts: set[str] = set()
        """The addresses beyond loopback to which handlers have connected."""
        self._random = random.Random(seed)
        if not isinstance(handlers, HandlerModules):
            handlers = HandlerModules.of(handlers, start=start, load_once=load_once)
        self._all_code = [handlers]
        """The modules of each release that the test has loaded, in order."""
        self._owns_code = True
        with self._releasing_on_error():
            if real_timeout is not None and not (isinstance(real_timeout, int | float) and real_timeout > 0):
                raise ValueError(f"real_timeout must be a positive number of seconds, such as 60, not {real_timeout!r}")
            self._crds = locate(crds)
            store = ClusterStore(self._wall, self._random, collect_garbage=collect_garbage)
            release = Release.read(handlers, self._settings, self._crds, handlers.folders)
            super().__init__(store, release.plan, Recorder(now))
            self._install(release)

    def _prepare(self, handlers: Handlers | None, crds: Paths, loaded: HandlerModules | None = None) -> Release:
        """
        Return the release for the arguments of a restart, or raise the reason why it can't be installed.

        This changes neither the cluster nor the operator. `loaded` has the modules of `handlers`, if they exist.
        """
        paths = locate(crds, self._code.beside)
        with contextlib.ExitStack() as on_error, self._code.clock.following(self._wall):
            if handlers is None:
                release = Release.read(self._code, self._settings, paths, ())
            else:
                code = loaded or HandlerModules.after(self._all_code, handlers, self.store)
                if loaded is None:
                    on_error.callback(code.close)
                release = Release.read(code, self._settings, [*paths, *self._project_crds], code.folders)
            trial = release.try_crds(self.store, self._guesses)
            if self._production_rbac:
                self._roles_of(release, trial)
            on_error.pop_all()
        if release.code not in self._all_code:
            self._all_code.append(release.code)
        return release

    def _install(self, release: Release) -> None:
        """Apply a release's CRDs, roles and webhooks, and make it the one that new pods run."""
        self._code, self._plan = release.code, release.plan
        self._code.redirect.takes_all = bool(self._plan.kopf_handlers)
        if self._plan.kopf_handlers:
            self._kopf = KopfGlobals(self._running_process).replaced
        release.install_crds(self.store, self._guesses)
        self._names = NameResolver(self.store, self._plan, self._guesses)
        if self._production_rbac:
            self._enforce(self._roles_of(release, self.store))
        if self._plan.has_webhooks or self._has_had_webhooks:
            served = namespace_patterns.split(self._namespaces)
            self.store.webhooks.install(registration(self._plan, served), self._transport)

    def _roles_of(self, release: Release, store: ClusterStore) -> GeneratedRoles:
        return GeneratedRoles(release.plan, store, release.code.folders, self._given_namespaces)

    def _enforce(self, roles: GeneratedRoles) -> None:
        """Limit the operator to these roles and their namespaces. All replicas have the same service account."""
        self._namespaces = roles.namespaces
        if self._authorizer is None:
            self._authorizer = Authorizer(roles, self.store)
        else:
            self._authorizer.replace_roles(roles)
        self._authorizer.check_completed(self._code.redirect.import_requests)

    @property
    def _has_had_webhooks(self) -> bool:
        return self.store.webhooks.dispatcher.transport is not None

    @property
    def webhooks(self) -> WebhookControls:
        """
        Return the controls of the operator's webhooks: `warnings`, `as_user(name, groups)`, `bypassed()`, and the
        faults `down()`, `slow(seconds)` and `lose_response()`, which `up()` ends.
        """
        if not self._has_had_webhooks:
            raise ValueError("the operator has no handlers of @opkit.validate, @opkit.mutate or @opkit.convert")
        return WebhookControls(self._transport, self, self._recorder)

    def _perform[T](self, method: str, call: Callable[[], T], args: tuple[Any, ...], options: Mapping[str, Any]) -> T:
        """Make a call of a method that changes the cluster or runs the operator."""
        run = functools.partial(self.history.call, method, call, args, options, self.store)
        if method == "_act_as":  # it only selects the user of later changes
            return run()
        hook = self._hooks.on_step if method in _STEPS else self._hooks.on_change
        result: T = hook(MethodCall(method, run, args, options))
        return result

    @abc.abstractmethod
    def _deliver(self, call: Call, reply: Callable[[Outcome], None]) -> None:
        """Pass a webhook call to an operator process, and its outcome to `reply`."""

    @abc.abstractmethod
    def _after(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call a function of the simulated API server after some virtual seconds."""

    @abc.abstractmethod
    def _run_until_done(self, exchange: Exchange[Any]) -> None:
        """Start the operator if needed, and run it until a request that waits for webhooks has ended."""

    @abc.abstractmethod
    def _wake(self, process: Process, callback: Callable[[], None]) -> None:
        """Call a function in a process's event loop."""

    @abc.abstractmethod
    def _restart_all(self) -> None:
        """Kill the operator's processes, and start new ones with new module globals."""

    def _on_crd_replaced(self) -> None:
        # kopf never notices a change of a resource's scope or subresources.
        if self._has_run and self._running_process() is None:
            self._recorder.note("CRD", "the guess is replaced, so the operator restarts")
            self._restart_all()

    def _finish(self, exchange: Exchange[Any]) -> None:
        if (process := self._running_process()) is None:
            self._run_until_done(exchange)
            return
        # The test acts from inside a handler, for example in a mock's side effect.
        if not process.loop.can_wait():
            raise RuntimeError(
                "this request needs a webhook, which can't run while an async handler blocks the event loop: call "
                "the method through `await asyncio.to_thread(...)`, or in a `with op.webhooks.bypassed():` block"
            )

        async def wait() -> None:
            ended = asyncio.Event()
            exchange.finish(lambda: self._wake(process, ended.set))
            await ended.wait()

        process.wait(wait())

    @abc.abstractmethod
    def _processes(self) -> Sequence[Process]:
        """Return the current process of each replica."""

    @abc.abstractmethod
    def _stop(self) -> list[str]:
        """Stop all simulated operator processes, and return the names of the asyncio tasks that they left running."""

    def _running_process(self) -> Process | None:
        return next((process for process in self._processes() if process.loop.is_running()), None)

    def _wall(self) -> datetime.datetime:
        return self._start + datetime.timedelta(seconds=self._now())

    def _handlers_wall(self) -> datetime.datetime:
        process = self._running_process()
        return self._wall() if process is None else process.clock.wall()

    def _new_loop(self, seed: int) -> VirtualLoop:
        """Create a virtual-time event loop whose unhandled errors fail the test. It is closed when the test ends."""
        intercept_shutdown()
        loop: VirtualLoop
        if self._real_io:
            loop = RealIOLoop(seed, self._real_timeout, self._remote_hosts)
        else:
            loop = LoopWithoutSockets(seed, self._real_timeout)
        loop.set_exception_handler(self._on_loop_error)
        self._loops.append(loop)
        return loop

    def _on_loop_error(self, _loop: object, context: dict[str, Any]) -> None:
        self._task_errors.append(context.get("exception") or RuntimeError(str(context.get("message"))))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if error is None:
            self.close()
        else:
            with contextlib.suppress(BaseException):  # do not mask the test's own error
                self.close()

    def close(self) -> None:
        """
        Stop the operator, and raise any error not raised yet: a bug in opkit, a task left running or a `time.sleep`
        call.
        """
        if self._closed:
            return
        self._closed = True
        for loop in self._loops:
            loop.is_test_over = True
        try:
            self._hooks.on_close()
            leftovers = self._stop()
            for process in self._processes():  # one may have ended by itself
                process.report_forgotten_tasks()
        finally:
            self._release()
        self._raise_denials()
        unraised = [error for error in self._task_errors if error not in self._raised]
        # The handler that has exceeded `real_timeout` may still be waiting.
        verify([*unraised, *self._take_errors()], () if any(loop.timeout for loop in self._loops) else leftovers)

    def _release(self) -> None:
        for code in reversed(self._all_code) if self._owns_code else ():
            code.close(restores_loaded=not self._real_io)
        for loop in self._loops:
            loop.close()

    @contextlib.contextmanager
    def _releasing_on_error(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self._release()
            raise

    @contextlib.contextmanager
    def _guarded(self) -> Iterator[None]:
        """Forbid `time.sleep` in a block that runs handlers, and then raise any error from outside their calls."""
        self._has_run = True
        Harness.runs += 1
        with (
            self._code.clock.following(self._handlers_wall),
            no_real_sleep(*self._loops),
            explained(lambda: not self._real_io and any(loop.is_calling for loop in self._loops), self._remote_hosts),
            self._code.activated(self._running_process),
            self._kopf(),
        ):
            try:
                yield
            except OpkitError as error:  # such as `NotSettled`, which a denied request can cause
                self._raise_denials()
                self._add_hints(error)
                raise
        self._raise_errors()

    def _hints(self, error: BaseException | None) -> list[str]:
        """Return the likely causes of a failure, and the options that may prevent it."""
        if error is not None and any(error is loop.timeout for loop in self._loops):
            return []  # it names its cause
        crashes = [crash for process in self._processes() if (crash := process.error()) not in (None, error)]
        errors = with_causes([error, *crashes, *(call.error for call in self._recorder.calls)])
        hints = [f"the operator has exited: {crash}" for crash in crashes]
        hints += sorted({hint for loop in self._loops for hint in loop.hints})
        with contextlib.suppress(Exception):  # this inspects arbitrary objects, and must not hide the failure
            hints += about_loads(self._code.modules(), errors)
        if not self._real_io:
            hints += about_threads(self._loops, errors)
        elif len(self._loops) > 1:
            hints.append("replicas share global variables, so keep each one's connections in `memo`")
        return hints

    def _add_hints(self, error: BaseException) -> None:
        if hints := [hint for hint in self._hints(error) if hint not in str(error)]:
            error.args = ("\n  ".join([str(error), *hints]),)

    def _raise_denials(self) -> None:
        """Raise `MissingPermission` if RBAC has denied a request, in place of the errors that may follow from it."""
        if self._authorizer is not None and (failure := self._authorizer.take_failure()) is not None:
            errors = self._take_errors()
            self._raised += [*errors, *self._task_errors]
            raise failure from next(iter(errors), None)

    def _raise_errors(self) -> None:
        self._raise_denials()
        try:
            verify(self._take_errors(), ())
        except OpkitError as error:
            self._add_hints(error)
            raise

    def _take_errors(self) -> list[BaseException]:
        """Return the new errors that must fail the test, such as operator crashes."""
        errors = [error for loop in self._loops for error in loop.errors]
        errors += [*self._recorder.bugs, *self._recorder.take_forgotten_awaits()]
        errors += [error for process in self._processes() if (error := process.error()) is not None]
        for loop in self._loops:
            loop.errors.clear()
        self._recorder.bugs.clear()
        errors = [error for error in errors if error not in self._raised]
        # Raise each error once, so that a test that expects it does not fail again on close.
        self._raised += errors[:1]
        return errors
