"""Produce shared queues with an entry in every state."""

import contextlib
import time

from opkit import Trigger
from opkit.queue import Request
from opkit.shared_queue import Entry, from_url

RESOURCE, CONTROLLER = "widgets.example.com", "reconcile"

# Due times are stored as dates. About 25 years either way keep the fixtures valid on any plausible clock.
FAR = 8e8


def entry(name, due, *triggers, namespace="shop", expirations=0, **fields):
    request = Request(f"uid-{name}", due, frozenset(triggers), **fields)
    return Entry(RESOURCE, CONTROLLER, namespace, name, request, expirations)


def entries():
    """Return entries that together use every stored field, trigger and priority."""
    failed = {"attempt": 3, "retry_due": FAR + 600, "failure": 'no "shop" in the zone'}
    return [
        entry("changed", -FAR + 2000, Trigger.MODIFIED, generation=7),
        entry("listed", -FAR + 1000, Trigger.ADDED, low_priority=True, namespace=None),
        entry("resync", -FAR, Trigger.RESYNC, low_priority=True),
        entry("delayed", FAR, *Trigger, reset_backoff=True),
        entry("retrying", FAR, Trigger.RETRY, **failed, conflicts=2, backoff_shortened=True, expirations=1),
        entry("running", -FAR, Trigger.MANUAL),
    ]


def describe(entry, now):
    """Return the stored fields of an entry under the fixtures' keys, with times counted from `now`."""
    request = entry.request
    return {
        **{name: getattr(entry, name) for name in ("resource", "controller", "namespace", "name")},
        **{name: getattr(request, name) for name in ("key", "attempt", "generation", "conflicts")},
        "returns": entry.expirations,
        "overtaken": request.backoff_shortened,
        "afresh": request.reset_backoff,
        "listed": request.low_priority,
        "triggers": " ".join(sorted(trigger.name for trigger in request.triggers)),
        "due": now + request.due,
        "retry_due": request.retry_due and now + request.retry_due,
    }


@contextlib.asynccontextmanager
async def opened(url):
    queue = from_url(url)
    await queue.open()
    try:
        yield queue
    finally:
        await queue.close()


async def contents(queue):
    """Describe all entries, by their names and holders."""
    return {f"{one.entry.name}/{one.holder or ''}": describe(one.entry, time.time()) for one in await queue.waiting()}


async def failures(queue):
    return {entry.name: entry.request.failure for entry in await queue.failed_entries(10)}


async def fill(url):
    """Store the entries and two claimed ones, of which one has expired. Return what the queue then reports."""
    async with opened(url) as queue:
        await queue.identity()
        for name, seconds in (("running", FAR), ("abandoned", -FAR)):
            await queue.put([entry(name, -FAR, Trigger.ADDED)])
            (claim,) = (await queue.take(RESOURCE, CONTROLLER, 1, holder="old-worker", hold=seconds)).claims
        await queue.put(entries())
        return {
            "entries": await contents(queue),
            "failures": await failures(queue),
            "token": claim.token,
            "operator": await queue.record_operator("widgets.example.com"),
        }


def dump_redis(client):
    """Return commands that recreate the data. Unlike an RDB file, they work with any Redis version."""
    commands = []
    for key in sorted(client.keys()):
        match client.type(key):
            case "string":
                commands.append(["SET", key, client.get(key)])
            case "set":
                commands.append(["SADD", key, *client.smembers(key)])
            case "hash":
                commands += [["HSET", key, *pair] for pair in client.hgetall(key).items()]
            case "zset":
                commands += [["ZADD", key, int(due), uid] for uid, due in client.zrange(key, 0, -1, withscores=True)]
            case other:
                raise ValueError(f"cannot dump {key}, which is a {other}")
    return commands
