"""Warn about a run that has lasted for minutes, and say where it waits."""

import asyncio
from collections.abc import Sequence
from types import FrameType
from typing import Any

from opkit._core.api.body import Raw, reference
from opkit._core.reconcile.report import object_reference
from opkit._logging import get_logger
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers import stacks
from opkit._workqueue.coordinator import LONG_RUN, CoordinatorStatistics

logger = get_logger("opkit.objects")


def warn_of_long_run(task: asyncio.Task[None], cached: Raw | None, workers: CoordinatorStatistics) -> None:
    """Log the warning for the run in a task. `cached` is its object, unless that was deleted."""
    frames = stacks.frames_of_task(task)
    handler, run = stacks.call_in(frames)
    raw = cached if run is None else run.raw
    fields: dict[str, Any] = {"k8s_ref": object_reference(raw)} if raw is not None else {}
    if run is not None:
        fields = run.log_fields()
        handler = getattr(run, "handler", handler)  # it is set only when the call starts
        if (thread := run.thread) is not None:
            frames = [*stacks.frames_of_thread(thread), *frames]
    who = handler.name if handler is not None else "opkit"
    subject = f"{raw.get('kind')} {reference(raw)}" if raw is not None else "a deleted object"
    place = stacks.describe_frame(_waiting_frame(frames, handler))
    problem = f"{who} has been running for {LONG_RUN / 60:g} minutes on {subject}, and waits at {place}."
    logger.warning("%s %s", problem, _describe_workers(workers), extra=fields)


def _waiting_frame(frames: Sequence[FrameType], handler: Handler | None) -> FrameType:
    """Return the innermost frame of the user's code, which may be an installed package, or else of opkit."""
    file = handler.file if handler is not None else None
    users = [frame for frame in frames if stacks.is_user_code(frame) or frame.f_code.co_filename == file]
    return [*users, *filter(stacks.is_opkit_code, frames), *frames][0]


def _describe_workers(workers: CoordinatorStatistics) -> str:
    count = f"{workers.running} of {workers.limit}"
    if workers.running < workers.limit:
        return f"Other objects can still run: this kind uses {count} workers."
    return f"All workers of this kind are busy ({count}), so no other object of it can run."
