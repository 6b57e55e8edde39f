"""Provide the tracebacks that opkit logs for a handler's exception."""

import opkit
from opkit.testing import FakeEventInjector


def plain(cluster, logger):
    try:
        cluster.get("configmaps", "missing")
    except opkit.NotFound:
        logger.exception("No settings.")


async def coroutine(cluster):
    try:
        await cluster.get("configmaps", "missing")
    except opkit.NotFound as error:
        raise RuntimeError("no settings") from error


HANDLERS = (plain, coroutine)


def logged_exception(handler, caplog):
    """Return the logged exception of a handler, which has opkit's frames before or after its own."""
    registry = opkit.Registry()
    opkit.reconcile("secrets", registry=registry)(handler)
    with FakeEventInjector(registry) as op:
        op.add("secrets", "key")
        op.drain()
    return next(record.exc_info for record in caplog.records if record.exc_info)


def entries(first):
    while first is not None:
        yield first
        first = first.tb_next


def places(exc_info):
    """Return the function and the line of each entry in a traceback."""
    return [(entry.tb_frame.f_code.co_name, entry.tb_lineno) for entry in entries(exc_info[2])]
