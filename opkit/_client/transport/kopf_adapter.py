"""
Run watches, lists, login handlers and hosted kopf handlers through kopf.

This is the only module that uses kopf's private names; tests/unit/client/test_kopf_contract.py lists them.

kopf builds each watch request and decodes its events. It sends through opkit's connection, so authentication, metrics
and error messages are the same for all requests. `ApiError` passes through kopf without retries or log lines.
"""

import asyncio
import contextlib
import contextvars
import copy
import dataclasses
import datetime
import functools
import inspect
import logging
import math
import urllib.parse
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Coroutine, Iterable, Iterator, Mapping
from typing import Any, NamedTuple, Protocol, cast

lazy import kopf
lazy from kopf._cogs.aiokits import aioenums, aiotoggles
lazy from kopf._cogs.clients import api, auth, errors, patching, watching
lazy from kopf._cogs.structs import credentials, references
lazy from kopf._core.actions import execution, invocation, progression
lazy from kopf._core.engines import activities, indexing, posting
lazy from kopf._core.intents import causes, handlers, registries
lazy from kopf._core.reactor import inventory, orchestration, processing

from opkit._client.transport.http import Response
from opkit._client.transport.kopf_watch_session import Send, WatchSession
from opkit._core.api.protocol import Batch, WatchEvent, WatchScope
from opkit._core.api.resource import ResourceSelector, path_segment
from opkit._core.timing.clock import time_of_day
from opkit._lazy_imports import import_kopf
from opkit._logging import get_logger, guard_library_loggers
from opkit._redaction.text import redact
from opkit.errors import ApiError, CredentialsError, Unreachable, describe_for_users, is_for_users

logger = get_logger("opkit.cluster")

import_kopf()  # before any of its names is used

_EVENT_TYPES = frozenset({"ADDED", "MODIFIED", "DELETED", "BOOKMARK"})

_DEFAULT_SETTINGS = kopf.OperatorSettings()


async def list_page(send: Send, path: str, params: Mapping[str, str]) -> Response:
    """
    Request one page of a list and return the unread response. Raises `ApiError`.

    kopf's `fetch_objs` is not used: it can't stream a page, and treats any JSON object without items as an empty list.
    """
    session = WatchSession(send)
    url = f"{path}?{urllib.parse.urlencode(params)}"
    await api.request("get", url, settings=_DEFAULT_SETTINGS, context=auth.APIContext(session.info()), logger=logger)
    assert session.response is not None
    return session.response.inner


async def watch(send: Send, scope: WatchScope, since: str | None, server_timeout: float) -> AsyncGenerator[Batch]:
    """
    Run one watch request through kopf. Yield an empty batch once the server accepts it, and then batches of events.

    Raises `ApiError` unless the server ends the watch cleanly.
    """
    session = WatchSession(send)
    try:
        while True:
            try:
                async with contextlib.aclosing(_batches(session, _watch_objs(scope, since, server_timeout))) as batches:
                    async for batch in batches:
                        yield batch
                return
            except (ValueError, KeyError, TypeError, RecursionError) as error:
                if session.response is None:
                    raise
                # An exception ends kopf's generator. A new one continues with the same response.
                if not session.response.replace_undecodable():
                    raise Unreachable("the watch response contained a line that is not a watch event") from error
    finally:
        if session.response is not None:
            session.response.inner.close()


async def _batches(session: WatchSession, events: AsyncGenerator[Any]) -> AsyncGenerator[Batch]:
    """Collect kopf's watch events into batches, each holding the events that arrived in one chunk of the response."""
    batch: list[WatchEvent] = []
    try:
        # kopf reads this variable when it sends the request. It must not leak to the consumer across a yield.
        token = auth.vault_var.set(credentials.Vault({"opkit": session.info()}))
        try:
            await anext(events)  # the line that `WatchSession` adds when the response begins
        finally:
            auth.vault_var.reset(token)
        assert session.response is not None
        yield ()
        async for event in events:
            type_, raw = event["type"], event["object"]
            if type_ in _EVENT_TYPES:
                batch.append((type_, raw))
            elif type_ == "ERROR":
                raise ApiError.of_body(raw, http_status=500)
            else:
                logger.warning("Ignoring a watch event of the unknown type %.20r.", type_)
            session.response.undecoded.popleft()
            if not session.response.undecoded:
                yield batch
                batch = []
    except Exception:
        if batch:
            yield batch
        raise
    finally:
        await events.aclose()


def _watch_objs(scope: WatchScope, since: str | None, server_timeout: float) -> AsyncGenerator[Any]:
    """Call kopf's `watch_objs` with the resource, namespace and selectors of a `WatchScope`."""
    resource = scope.resource
    key = (resource.group, resource.version, resource.plural)
    settings = kopf.OperatorSettings()
    settings.watching.server_timeout = int(server_timeout)  # the API server rejects "300.0"
    # kopf's timer keeps running across its yield and would cancel the consumer. The read timeout replaces it.
    settings.watching.inactivity_timeout = math.inf
    settings.watching.label_selectors[key] = scope.label_selector or ""
    settings.watching.field_selectors[key] = scope.field_selector or ""
    settings.watching.shard_selectors[key] = scope.shards or ""
    namespace: Any = None
    if resource.namespaced and scope.namespace is not None:
        namespace = path_segment(scope.namespace, "namespace")  # kopf does not quote it
    events = watching.watch_objs(
        settings=settings,
        resource=kopf.Resource(*key, namespaced=resource.namespaced),
        namespace=namespace,
        since=since,
        operator_pause_waiter=asyncio.get_running_loop().create_future(),  # never set: opkit cancels the task instead
    )
    return cast(AsyncGenerator[Any], events)


async def authenticate(registry: kopf.OperatorRegistry | None, settings: kopf.OperatorSettings | None) -> list[Any]:
    """
    Run the login handlers of a kopf registry, or kopf's built-in logins, and return their credentials.

    Raises `CredentialsError`.
    """
    if registry is None:
        registry = await asyncio.to_thread(registries.SmartOperatorRegistry)  # it imports the client libraries
    try:
        results = await activities.run_activity(
            lifecycle=kopf.lifecycles.all_at_once,
            settings=settings or kopf.OperatorSettings(),
            registry=registry,
            activity=causes.Activity.AUTHENTICATION,
            indices=indexing.OperatorIndexers().indices,
            memo=cast(Any, kopf.Memo()),
        )
    except activities.ActivityError as error:
        if isinstance(error.__cause__, CredentialsError):
            raise error.__cause__ from None
        raise CredentialsError(f"no usable credentials for a cluster were found: {error.__cause__ or error}") from error
    found: list[Any] = list(results.values())
    if not all(isinstance(info, (kopf.ConnectionInfo, kopf.AiohttpSession)) for info in found):
        raise CredentialsError("a login handler has to return kopf.ConnectionInfo or kopf.AiohttpSession, or None")
    return found


API_ERRORS = (errors.APIError, watching.WatchingError)
"""The exceptions with which kopf reports the API server's error responses."""

SubhandlersUnfinished = execution.HandlerChildrenRetry
"""The exception with which a kopf handler asks to be called again for its remaining subhandlers."""


class Registered(NamedTuple):
    """Pair one of kopf's handler objects with the part of the kopf registry that holds it."""

    part: str
    handler: Any

    @property
    def kind(self) -> str:
        """Return the name of the kopf decorator that registered the handler, such as `create` or `timer`."""
        handler = self.handler
        if isinstance(handler, handlers.ActivityHandler):
            activity = handler.activity.value if handler.activity is not None else ""
            return "login" if activity == "authentication" else activity
        if isinstance(handler, handlers.ChangingHandler):
            return "resume" if handler.initial else "field" if handler.reason is None else handler.reason.value
        if isinstance(handler, handlers.WebhookHandler):
            return "mutate" if handler.reason is causes.WebhookType.MUTATING else "validate"
        if isinstance(handler, handlers.SpawningHandler):
            return "timer" if isinstance(handler, handlers.TimerHandler) else "daemon"
        return "index" if isinstance(handler, handlers.IndexingHandler) else "event"

    @property
    def resource(self) -> ResourceSelector | None:
        """Return the handler's resource, or `None` unless it names exactly one."""
        one = getattr(self.handler, "selector", None)
        if one is None or not one.is_specific:
            return None
        name = one.plural or one.kind or one.singular or one.shortcut or one.any_name
        return ResourceSelector(name, one.group, one.version)

    @property
    def has_other_name(self) -> bool:
        """Return whether the handler says that the name of its resource is not the plural."""
        one = getattr(self.handler, "selector", None)
        return one is not None and bool(one.kind or one.singular or one.shortcut)

    def selects(self, group: str, categories: Collection[str]) -> bool:
        """Return whether a handler for a category, or for a whole group, covers a custom resource."""
        one = getattr(self.handler, "selector", None)
        if one is None or one.is_specific or one.fn or one.group not in (None, group):
            return False
        return one.category in categories if one.category else one.group is not None

    @property
    def target(self) -> str:
        """Describe the handler's resources, or return an empty string if it has none."""
        one = getattr(self.handler, "selector", None)
        if one is None or one.is_specific:
            return str(self.resource or "")
        which = f"the category {one.category}" if one.category else "selected resources" if one.fn else "all resources"
        return f"{which} of {one.group}" if one.group else which


def registered(registry: kopf.OperatorRegistry) -> list[Registered]:
    """Return the handlers in a kopf registry, except for kopf's built-in logins."""
    return [
        Registered(name, handler)
        for name, part in vars(registry).items()
        if isinstance(part, registries.GenericRegistry)
        for handler in part.get_all_handlers()
        if not getattr(handler, "_fallback", False)
    ]


def register(registry: kopf.OperatorRegistry, one: Registered, **changes: Any) -> None:
    """Add a copy of a handler to a kopf registry, with `changes` to its fields."""
    getattr(registry, one.part).append(dataclasses.replace(one.handler, **changes))


async def invoke(function: Callable[..., Any], settings: kopf.OperatorSettings, arguments: dict[str, Any]) -> Any:
    """From an async wrapper that kopf has called, call the handler's own function."""
    cause = execution.cause_var.get(None)
    # A synchronous daemon gets another kind of `stopped` than its wrapper did.
    source = cause if isinstance(cause, causes.DaemonCause) else None
    return await invocation.invoke(function, settings=settings, kwargsrc=source, kwargs=arguments)


def _new_indexers() -> indexing.OperatorIndexers:
    # At module level, the base class would make every operator import kopf's handlers and registries.
    class Indexers(indexing.OperatorIndexers):
        """Keep each index when kopf starts again, because startup handlers may have references to it."""

        def ensure(self, found: Iterable[handlers.IndexingHandler], /) -> None:
            super().ensure([one for one in found if one.id not in self])

    return Indexers()


class Shared:
    """Keep the settings, memo and indices that all hosted kopf handlers of a process share."""

    def __init__(self, settings: kopf.OperatorSettings, memo: object) -> None:
        self.settings = settings
        self.memo: Any = memo
        self.indexers = _new_indexers()

    def add_indices(self, found: Iterable[Registered]) -> None:
        self.indexers.ensure(one.handler for one in found if one.kind == "index")

    def clear_indices(self) -> None:
        for indexer in self.indexers.values():
            vars(indexer.index).update(vars(type(indexer.index)()))

    async def run_activity(self, kind: str, registry: kopf.OperatorRegistry) -> dict[str, Any]:
        """Run the `startup` or `cleanup` handlers with kopf's retries, and return their errors by handler ID."""
        token = posting.settings_var.set(self.settings)
        try:
            await activities.run_activity(
                lifecycle=kopf.lifecycles.all_at_once,
                registry=registry,
                settings=self.settings,
                activity=causes.Activity(kind),
                indices=self.indexers.indices,
                memo=self.memo,
            )
        except activities.ActivityError as error:
            return {name: one.exception for name, one in error.outcomes.items() if one.exception is not None}
        finally:
            posting.settings_var.reset(token)
        return {}

    def activity_arguments(self, one: Registered) -> dict[str, Any]:
        """Return the arguments for the first attempt of a login or probe handler."""
        cause = causes.ActivityCause(
            logger=logging.getLogger("kopf.activities").getChild(one.handler.activity.value),
            activity=one.handler.activity,
            settings=self.settings,
            indices=self.indexers.indices,
            memo=self.memo,
        )
        now = time_of_day()
        return {"param": one.handler.param, "retry": 0, "started": now, "runtime": now - now, **cause.kwargs}


Process = Callable[..., Coroutine[Any, Any, str | None]]
"""kopf's function that handles one watch event. It takes keyword arguments only."""


LISTED = watching.Bookmark.LISTED
"""The item in kopf's stream of events that follows the objects of a list."""


@dataclasses.dataclass(slots=True)
class Attempt:
    """Describe kopf's call of a handler or subhandler for an object, and then its outcome."""

    handler: str
    cause: str
    """kopf's reason for a change handler, such as `create`, and otherwise the decorator's name."""
    number: int
    resource: kopf.Resource
    body: kopf.Body
    change: object
    """The state of the object that a change handler is called for, or `None` for other handlers."""
    error: Exception | None = None
    delay: float | None = None
    """The seconds until kopf's next attempt, or `None` if there will be none."""


class Hooks(Protocol):
    """Intercept the work of an `Engine`."""

    def wrap_processor(self, process: Process) -> Process:
        """Return the function that is to handle each watch event."""

    def wrap_watch(
        self, events: AsyncGenerator[Any], resource: kopf.Resource, namespace: str | None
    ) -> AsyncGenerator[Any]:
        """Return the events that kopf is to queue instead of those of one list and its watch."""

    def recording(self, attempt: Attempt) -> contextlib.AbstractContextManager[None]:
        """Return a context manager for an attempt, whose outcome is set before the block ends."""


# kopf has no hooks, so three of its functions are replaced. Only an engine's watches and workers have this variable.
_hooks = contextvars.ContextVar[Hooks | None]("opkit_kopf_hooks", default=None)
_patch_obj, _continuous_watch = patching.patch_obj, watching.continuous_watch
_execute_handler_once = execution.execute_handler_once


@functools.wraps(_continuous_watch)
def _wrapped_watch(**options: Any) -> Any:
    events: Any = _continuous_watch(**options)
    hooks = _hooks.get()
    return events if hooks is None else hooks.wrap_watch(events, options["resource"], options["namespace"])


@functools.wraps(_execute_handler_once)
async def _recorded_attempt(**options: Any) -> Any:
    handler, cause, hooks = options["handler"], options["cause"], _hooks.get()
    if hooks is None or isinstance(cause, causes.ActivityCause):  # a login that inherited a worker's context
        return await _execute_handler_once(**options)
    reason = getattr(cause, "reason", None)
    name, change = (reason.value, cause.new or {}) if reason else (Registered("", handler).kind, None)
    attempt = Attempt(handler.id, name, options["state"].retries + 1, cause.resource, cause.body, change)
    options["extra_context"] = functools.partial(_noting_error, attempt, options["extra_context"])
    with hooks.recording(attempt):
        outcome = await _execute_handler_once(**options)
        attempt.error = attempt.error or outcome.exception
        attempt.delay = None if outcome.final else outcome.delay or 0
    if outcome.exception is None or attempt.error is None:
        return outcome
    # kopf stores the exception's text in the object.
    text = str(outcome.exception) if is_for_users(attempt.error) else describe_for_users(attempt.error)
    return dataclasses.replace(outcome, exception=RuntimeError(redact(text, attempt.error)))


@contextlib.asynccontextmanager
async def _noting_error(attempt: Attempt, inner: Callable[[], Any]) -> AsyncIterator[None]:
    """Note a handler's exception, which kopf's outcome omits if it is ignored."""
    try:
        async with inner():
            yield
    except Exception as error:
        attempt.error = error
        raise


async def _patch_status_first(*, patch: kopf.Patch, resource: kopf.Resource, **options: Any) -> Any:
    """
    Send a patch as kopf does, but its status before the annotations that mark the object as handled.

    In kopf's order, a kill between the two requests loses the handler's result, and the handler is not called again.
    """
    send = functools.partial(_patch_obj, resource=resource, **options)
    meta = patch.get("metadata") or {}
    storage = options["settings"].persistence.diffbase_storage
    is_marking = meta.get("annotations") and isinstance(storage, kopf.AnnotationsDiffBaseStorage)
    has_status = patch.get("status") is not None and "status" in resource.subresources
    if not (is_marking and has_status) or "resourceVersion" in meta:
        return await send(patch=patch)
    rest = copy.copy(patch)
    try:
        await send(patch=kopf.Patch({"status": rest.pop("status")}))
    except Exception:
        # A status that is always rejected must not repeat the handler forever.
        await send(patch=kopf.Patch(dict(rest)))
        raise
    return await send(patch=rest)


class Engine:
    """Start kopf's watches, workers and daemons once, and expose their state."""

    def __init__(self, shared: Shared) -> None:
        self._shared = shared
        self._insights = references.Insights()
        self._command: Coroutine[Any, Any, None] | None = None
        self._memories = inventory.ResourceMemories()
        self._forgotten: dict[int, Any] = {}
        """The daemons and timers of deleted objects, until they have ended."""

    async def spawn(
        self,
        registry: kopf.OperatorRegistry,
        session: kopf.AiohttpSession,
        namespaces: Collection[str],
        hooks: Hooks,
    ) -> list[asyncio.Task[Any]]:
        shared, loop = self._shared, asyncio.get_running_loop()
        vars(patching)["patch_obj"] = _patch_status_first
        vars(watching)["continuous_watch"] = _wrapped_watch
        vars(execution)["execute_handler_once"] = _recorded_attempt
        events: asyncio.Queue[Any] = asyncio.Queue()
        paused = aiotoggles.ToggleSet(any)
        state: dict[str, Any] = {"settings": shared.settings, "indexers": shared.indexers, "memories": self._memories}
        process = functools.partial(
            processing.process_resource_event,
            lifecycle=kopf.get_default_lifecycle(),
            registry=registry,
            memobase=shared.memo,
            event_queue=events,
            **state,
        )
        identity: Any = "opkit"  # used only for peering

        async def orchestrate() -> None:
            _hooks.set(hooks)
            await orchestration.orchestrator(
                processor=hooks.wrap_processor(functools.partial(self._process, process)),
                settings=shared.settings,
                identity=identity,
                insights=self._insights,
                operator_paused=paused,
            )

        # kopf has no other way to pass a processor than to replace its orchestrator with a "command".
        self._command = command = orchestrate()
        # kopf would replace the process's signal handlers.
        vars(loop)["add_signal_handler"] = lambda *_: None
        try:
            tasks = await kopf.spawn_tasks(
                registry=registry,
                insights=self._insights,
                identity=identity,
                standalone=True,
                clusterwide=not namespaces,
                namespaces=namespaces,
                vault=credentials.Vault({"opkit": session}),
                memo=shared.memo,
                _command=command,
                **state,
            )
        finally:
            vars(loop).pop("add_signal_handler", None)
        poster = posting.poster(settings=shared.settings, backbone=self._insights.backbone, event_queue=events)
        return [*tasks, loop.create_task(poster, name="poster of events")]

    async def _process(self, process: Process, **options: Any) -> str | None:
        """
        Let kopf handle a watch event, and stop the daemons and timers of a deleted object.

        kopf stops them only if it sees a deletion timestamp, and otherwise forgets them while they are running.
        """
        event = options["raw_event"]
        if event["type"] != "DELETED":
            await self._drop_finished_patch(event)
            return await process(**options)
        async with self._stopping_daemons(event["object"], kopf.DaemonStoppingReason.RESOURCE_DELETED):
            return await process(**options)  # it may start daemons even for this event

    async def forget(self, body: Any, reason: kopf.DaemonStoppingReason) -> None:
        """Stop an object's daemons and timers, and remove it from the indices, without calling any handler."""
        async with self._stopping_daemons(body, reason):
            await self._memories.forget(body)
            self._shared.indexers.discard(body)

    @contextlib.asynccontextmanager
    async def _stopping_daemons(self, body: Any, reason: kopf.DaemonStoppingReason) -> AsyncIterator[None]:
        """Stop an object's daemons and timers after a block in which kopf forgets them."""
        memory = (await self._memories.recall(body, memobase=self._shared.memo)).daemons_memory
        self._forgotten[id(memory)] = memory

        def forget(_: object = None) -> None:
            if all(daemon.task.done() for daemon in memory.running_daemons.values()):
                self._forgotten.pop(id(memory), None)

        try:
            yield
        finally:
            for task, delay in _stop(memory, reason, math.inf).items():
                task.add_done_callback(forget)
                if delay is not None and delay < math.inf:
                    task.get_loop().call_later(delay, _cancel_once, task)
            forget()

    async def _drop_finished_patch(self, event: Any) -> None:
        """
        Forget a postponed patch that this event shows to be stored, as after a lost response to adding a finalizer.

        kopf would skip the handlers to send it, and then wait for an event that such a patch never causes.
        """
        body, is_listed = event["object"], event["type"] is None
        memory = await self._memories.recall(body, noticed_by_listing=is_listed, memobase=self._shared.memo)
        if memory.remaining_patch and not memory.remaining_patch.as_json_patch(body):
            memory.remaining_patch = None

    @property
    def resources(self) -> Collection[kopf.Resource] | None:
        """Return the resources that kopf watches, or `None` until its API discovery has finished."""
        insights = self._insights
        is_known = insights.ready_resources.is_set() and insights.ready_namespaces.is_set()
        return insights.watched_resources if is_known else None

    def scopes(self) -> set[tuple[kopf.Resource, Any]]:
        """Return the resource and the namespace, or `None`, of each watch that kopf needs."""
        namespaces = self._insights.namespaces
        return {(one, name if one.namespaced else None) for one in self.resources or () for name in namespaces}

    def watches(self) -> dict[str, str]:
        """Return a description of each watch that kopf needs, by its URL path."""
        found = {one.get_url(namespace=name): f"{one}{f' in {name}' if name else ''}" for one, name in self.scopes()}
        return dict(sorted(found.items()))

    def release_abandoned_lock(self) -> None:
        """
        Release the lock of kopf's discovery results, if its orchestrator has ended and left it held.

        That happens if it is cancelled just as a watch fails. kopf's other tasks can't end without the lock.
        """
        has_ended = self._command is not None and inspect.getcoroutinestate(self._command) == inspect.CORO_CLOSED
        if has_ended and self._insights.revised.locked():
            self._insights.revised.release()

    def stop_daemons(self) -> dict[asyncio.Task[Any], float | None]:
        """
        Set `stopped` for all daemons and timers, and return their tasks.

        Each has the seconds after which kopf would cancel it when exiting, or `None` for a timer.
        """
        found: dict[asyncio.Task[Any], float | None] = {}
        for memory in (*self._memories.iter_all_daemon_memories(), *self._forgotten.values()):
            found |= _stop(memory, kopf.DaemonStoppingReason.OPERATOR_EXITING, HUNG_TASK_TIMEOUT)
        return found


def _stop(memory: Any, reason: kopf.DaemonStoppingReason, timeout: float) -> dict[asyncio.Task[Any], float | None]:
    """
    Set `stopped` for an object's daemons and timers, and return their tasks with the seconds until they are cancelled.

    A daemon without a `cancellation_timeout` gets `timeout` more seconds. A timer has `None`.
    """
    found: dict[asyncio.Task[Any], float | None] = {}
    memory.idle_reset_time = math.inf  # a timer without an interval waits for this, even once it is stopped
    for daemon in memory.running_daemons.values():
        daemon.stopper.set(reason=reason)
        handler, delay = daemon.handler, None
        if isinstance(handler, handlers.DaemonHandler):
            delay = (handler.cancellation_backoff or 0) + (timeout if handler.cancellation_timeout is None else 0)
        found[daemon.task] = delay
    return found


def _cancel_once(task: asyncio.Task[Any]) -> None:
    if not task.cancelling():
        task.cancel()


HUNG_TASK_TIMEOUT = 5.0
"""The seconds for which `kopf run` waits at exit for abandoned daemons and other tasks."""


@contextlib.contextmanager
def virtual_time(
    basetime: Callable[[], datetime.datetime], wait: Callable[[Coroutine[Any, Any, None]], object]
) -> Iterator[None]:
    """
    Make kopf's retry delays, and `stopped.wait()` in synchronous daemons, follow a virtual clock within the block.

    `basetime` returns the wall-clock time at which the running loop's time was 0. `wait` blocks a handler's thread
    until a coroutine has run in the loop.
    """

    def wait_for_flag(self: Any, timeout: float | None = None) -> Any:
        async def waiting() -> None:
            await self._setter.async_waiter.wait(timeout)

        wait(waiting())
        return self

    times: Any = progression
    waiter: Any = aioenums.SyncFlagWaiter
    before = times._get_basetime, waiter.wait
    times._get_basetime, waiter.wait = basetime, wait_for_flag
    try:
        yield
    finally:
        times._get_basetime, waiter.wait = before


guard_library_loggers()  # last, because the statements above import the parts of kopf that every operator uses
