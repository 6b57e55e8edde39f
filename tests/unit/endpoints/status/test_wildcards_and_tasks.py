"""Test how `opkit status` and `opkit explain` show the kinds of a group, and tasks."""

import pytest

import opkit
from opkit._cli.status import status_sections
from tests.unit.runtime.wildcards.kinds import GROUP, SITES, composer, crd, crd_of


def text_of(status):
    status.op.advance(0.6)  # the overview is cached for half a second
    return "\n".join(status_sections({**status.request("overview"), "running": [], "failing": []}))


def test_each_kind_is_shown_for_as_long_as_it_exists(seen):
    status = seen(composer(opkit.Registry()))
    assert status.request("overview")["controllers"] == []

    status.op.apply(crd("Site"))
    status.op.add(SITES, "books")
    row = status.controller("sites")
    assert (row["resource"], row["objects"]) == (f"sites.{GROUP}", 1)
    assert [one["controller"] for one in status.request("explain", "sites", "default", "books")["controllers"]] == [
        "sites"
    ]

    status.op.delete(crd_of("sites"))
    assert "sites" not in text_of(status)


def test_a_forbidden_kind_is_shown_and_the_operator_is_ready(seen):
    status = seen(composer(opkit.Registry()))
    status.op.apply(crd("Site"))
    status.op.fail("list", "sites").times(1000, status=403)
    status.op.advance(600)

    assert f"Cannot watch {SITES}" in text_of(status)
    assert status.request("overview")["operator"]["ready"] is True


@pytest.mark.parametrize(("messages", "shown"), [(True, "ConnectionError: no broker"), (False, "(hidden)")])
def test_a_failing_task_is_shown(seen, messages, shown):
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.ui.messages = messages

    @opkit.task(registry=registry)
    async def consume():
        raise ConnectionError("no broker")

    @opkit.task(registry=registry)
    async def seed(): ...

    rows = [line.split(maxsplit=3) for line in text_of(seen(registry, settings=settings)).splitlines()]

    assert ["consume", "failing", "1", shown] in rows or ["consume", "failing", "2", shown] in rows
    assert ["seed", "done", "0"] in rows
