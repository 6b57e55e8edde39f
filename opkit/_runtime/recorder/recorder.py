"""
The event recorder: Kubernetes Events about handled objects, in the author's words and in opkit's own.

Takes what is to be told; posts it from one background task, so that nobody ever waits for it. Equal events are one
Event, created at once and then brought up to date once a minute at most. Writes through the writer, as everybody does,
so that nothing is posted while another process leads. Never a reason for a run to fail.
"""

from __future__ import annotations

import asyncio
import collections
import contextvars
import datetime
import logging
import math
import os
import platform
import random
from collections.abc import Callable, Mapping
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._core.config.operator_name import reporting_component
from opkit._core.timing.clock import Clock
from opkit._runtime.recorder.event import Event, cut, event
from opkit._runtime.recorder.event_backlog import Backlog
from opkit._runtime.recorder.event_series import Series, SeriesBook
from opkit._runtime.writer.writer import Writer
from opkit.errors import AlreadyExists, ApiError, Forbidden, NotFound, is_not_leading

logger = logging.getLogger("opkit.events")

_EVENTS = Resource(group="", version="v1", plural="events", kind="Event", namespaced=True)

# Seconds between two counts that are written of one Event.
_PAUSE = 60.0

# Seconds until a server that had no time, or gave no answer, is asked again, +-25 %; and how often it is.
_RETRY, _TRIES = 10.0, 12

_LONGEST_MANAGER = 128
_LONGEST_INSTANCE = 128


class EventRecorder:
    """
    Posts Events in the operator's name.

    `outcomes` counts what has become of them: an Event was `created` or `updated` on the server, an event was `merged`
    into one that exists, `dropped` because there were too many or another process leads, or it `failed`.
    """

    def __init__(
        self,
        writer: Writer,
        clock: Clock,
        source: str,
        *,
        random: random.Random | None = None,
        outcomes: collections.Counter[str] | None = None,
    ) -> None:
        self.outcomes: collections.Counter[str] = collections.Counter() if outcomes is None else outcomes
        self._writer = writer
        self._own_writer = writer.unobserved()
        self._clock = clock
        self._source = source
        self._component = reporting_component(source)
        self._manager = cut(source, _LONGEST_MANAGER)
        self._instance = cut(os.environ.get("POD_NAME") or platform.node() or source, _LONGEST_INSTANCE)
        self._random = random or _RANDOM
        self._book = SeriesBook(source)
        self._backlog = Backlog()
        # Whoever posts first must neither be kept alive by the task nor be named in its logs.
        self._context = contextvars.copy_context()
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._is_flushing = False
        self._was_forbidden = False

    def post(
        self,
        raw: Mapping[str, Any],
        reason: str,
        message: str,
        type: str = "Normal",
        *,
        action: str | None = None,
        is_ours: bool = False,
        on_loss: Callable[[], None] | None = None,
    ) -> None:
        """Post an Event about an object, some time soon. Raises `ValueError` for one that no server would take."""
        self.take(event(raw, reason, message, type, action=action or reason, is_ours=is_ours, on_loss=on_loss))

    def take(self, event: Event) -> None:
        """Post what is an event already, some time soon."""
        now = self._clock.now()
        series = self._book.enter(event, now, self._clock.wall())
        if series is None:
            self.outcomes["dropped"] += 1
            _lose(event)
        elif series.count == 1:
            if (dropped := self._backlog.add(series, now)) is not None:
                self._give_up(dropped, "dropped")
                _lose(dropped.event)
            self._wake()
        else:
            self.outcomes["merged"] += 1
            # Others have seen to it that it is written, or it is being written: then it is looked at again after that.
            if series.count == series.written + 1:
                self._backlog.add_count(series, max(now, series.written_at + _PAUSE))
                self._wake()

    def hurry(self) -> None:
        """Bring the counts up to date now: for tests, which must not wait a minute to look at them."""
        self._backlog.hurry(self._clock.now())
        self._wake()

    # In the background.

    def _wake(self) -> None:
        """See to it that what is due is written when it is."""
        due = self._backlog.due
        if due is None or (self._task is not None and not self._task.done()):
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if due > self._clock.now() and not self._is_flushing:
            self._timer = self._clock.call_at(due, self._wake)
            return
        loop = asyncio.get_running_loop()
        self._task = loop.create_task(self._write_all(), name="poster of events", context=self._context)

    async def _write_all(self) -> None:
        while (series := self._backlog.take(math.inf if self._is_flushing else self._clock.now())) is not None:
            await self._write(series)
        self._task = None
        self._wake()

    async def _write(self, series: Series) -> None:
        now = self._clock.now()
        try:
            await self._bring_up_to_date(series)
        except ApiError as error:
            if _is_passing(error) and series.refusals < _TRIES and not self._is_flushing:
                series.refusals += 1
                self._backlog.put_back(series, now + _RETRY * (0.75 + 0.5 * self._random.random()))
                return
            self._tell_refusal(series, error)
            self._give_up(series, "dropped" if _is_pointless(error) else "failed")
            if (_is_passing(error) or is_not_leading(error)) and not series.written:
                _lose(series.event)
        else:
            series.refusals, series.written_at = 0, now
            if series.count > series.written:
                self._backlog.add_count(series, now + _PAUSE)
            else:
                self._book.settle(series)
        self._backlog.finish(series, now)

    async def _bring_up_to_date(self, series: Series) -> None:
        if series.written:
            try:
                await self._count(series)
                return
            except NotFound:
                series.written = 0  # Events expire, an hour after the last change by default
        count, body = series.count, self._body(series)
        try:
            await self._writer_of(series).create(_EVENTS, body, series.event.namespace, manager=self._manager)
        except AlreadyExists:
            await self._adopt(series, body)
        else:
            series.written = count
            self.outcomes["created"] += 1

    async def _adopt(self, series: Series, body: Raw) -> None:
        """Go on counting where this operator was before it was started again."""
        # The answer to the first patch tells how far that was.
        known = await self._patch(series, {"lastTimestamp": body["lastTimestamp"]})
        # Unless it is this very Event, whose creation was carried out and never answered.
        if not series.refusals or any(known.get(key) != body[key] for key in ("firstTimestamp", "reportingInstance")):
            series.count += known.get("count") or 0
        await self._count(series)

    async def _count(self, series: Series) -> None:
        count = series.count
        change: Raw = {"count": count, "lastTimestamp": _seconds(series.last), **self._series(series)}
        if series.is_combined:
            change["message"] = series.event.message
        await self._patch(series, change)
        series.written = count
        self.outcomes["updated"] += 1

    async def _patch(self, series: Series, patch: Raw) -> Raw:
        return await self._writer_of(series).patch(
            _EVENTS, series.name, series.event.namespace, patch, manager=self._manager
        )

    def _writer_of(self, series: Series) -> Writer:
        return self._own_writer if series.event.is_ours else self._writer

    def _give_up(self, series: Series, outcome: str) -> None:
        self.outcomes[outcome] += 1
        self._book.forget(series)

    def _tell_refusal(self, series: Series, error: ApiError) -> None:
        if isinstance(error, Forbidden) and not _is_pointless(error) and not self._was_forbidden:
            self._was_forbidden = True
            logger.warning("Events are not posted: grant create and patch on events (core group). %s", error)
            return
        what, whom = series.event.reason, series.event.about["name"]
        logger.debug("The event %s about %s could not be posted: %s", what, whom, error)

    # What is sent.

    def _body(self, series: Series) -> Raw:
        """
        The Event in both of its forms at once: readers of core/v1 and of events.k8s.io/v1 look at different fields.
        """
        told = series.event
        body = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": series.name, "namespace": told.namespace},
            "involvedObject": told.about,
            "reason": told.reason,
            "message": told.message,
            "type": told.type,
            "action": told.action,
            "firstTimestamp": _seconds(series.first),
            "lastTimestamp": _seconds(series.last),
            "count": series.count,
            "source": {"component": self._source},
            "reportingComponent": self._component,
            "reportingInstance": self._instance,
        }
        if told.related is not None:
            body["related"] = told.related
        if "namespace" in told.about:  # older servers refuse the new form for other objects
            body["eventTime"] = _microseconds(series.first)
        return {**body, **self._series(series)}

    def _series(self, series: Series) -> Raw:
        if series.count < 2 or "namespace" not in series.event.about:
            return {}
        return {"series": {"count": series.count, "lastObservedTime": _microseconds(series.last)}}

    async def flush(self, within: float) -> None:
        """Write all that is known now, at most so many seconds long; then give up the rest."""
        self._is_flushing = True
        try:
            self._wake()
            if self._task is not None:
                task = self._task
                await asyncio.wait({task}, timeout=within)
                task.cancel()
                await asyncio.wait({task})
        finally:
            self._is_flushing = False


_RANDOM = random.Random()


def _lose(event: Event) -> None:
    if event.on_loss is not None:
        event.on_loss()


def _is_passing(error: ApiError) -> bool:
    """Whether the server may well take the same request a little later."""
    return error.status in (0, 409, 429) or error.status >= 500


def _is_pointless(error: ApiError) -> bool:
    """Whether there is nobody to tell: the namespace is gone or going, or another process leads."""
    causes = error.details.get("causes") or ()
    return (
        isinstance(error, NotFound)
        or is_not_leading(error)
        or any(isinstance(cause, Mapping) and cause.get("reason") == "NamespaceTerminating" for cause in causes)
    )


def _seconds(time: datetime.datetime) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ")


def _microseconds(time: datetime.datetime) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
