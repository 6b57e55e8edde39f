"""Test that the kopf and opkit versions of each example in the kopf reference behave alike."""

import re

import pytest

from tests.integration.migration.sides import Side, run_kopf, run_opkit
from tests.support import ROOT

DOCUMENT = ROOT / "docs" / "reference" / "kopf.md"

PAIRS = {
    section.split("\n", 1)[0]: blocks
    for section in re.split(r"^### ", DOCUMENT.read_text().partition("\n## Handlers\n")[2], flags=re.MULTILINE)
    if (blocks := re.findall(r"^```python\n(.*?)^```$", section, re.DOTALL | re.MULTILINE))
}
"""The kopf and opkit code blocks, by heading."""

STORY = {}
"""The scenarios, by heading (their docstring). Each acts on a `Side` and yields the expected state after each step."""


def story(function):
    STORY[function.__doc__] = function
    return function


def opened(side, name="shop", **options):
    spec = options.pop("spec", {"host": f"{name}.example.com"})
    side.create("WebApp", name, spec=spec, **options)


@story
def everything(side):
    """Create, update, resume"""
    opened(side, "old")
    yield {}  # the operator starts
    opened(side)
    yield {"dns": {"old.example.com", "shop.example.com"}}
    side.modify("shop", spec={"host": "new.example.com"})
    yield {"status": {"old": {"url": "https://old.example.com"}, "shop": {"url": "https://new.example.com"}}}


@story
def results(side):
    """Results"""
    yield {}
    opened(side)
    yield {"status": {"shop": {"publish": {"url": "https://shop.example.com"}}}}


@story
def fields(side):
    """Fields"""
    yield {}
    opened(side)
    yield {"notified": ["The shop is at shop.example.com."]}
    side.modify("shop", spec={"size": 3})
    side.modify("shop", spec={"host": "new.example.com"})
    yield {"notified": ["The shop is at new.example.com.", "The shop is at shop.example.com."]}


@story
def previous_values(side):
    """Previous values"""
    yield {}
    opened(side)
    yield {"dns": {"shop.example.com"}, "status": {"shop": {"host": "shop.example.com"}}}
    side.modify("shop", spec={"host": "new.example.com"})
    yield {"dns": {"new.example.com"}, "status": {"shop": {"host": "new.example.com"}}}


@story
def deletion(side):
    """Delete"""
    yield {}
    opened(side)
    yield {"dns": {"shop.example.com"}, "held": {"shop"}}
    side.delete("shop")
    yield {"dns": set(), "notified": ["shop is closed."], "spec": {}}


@story
def events(side):
    """Events"""
    yield {}
    opened(side)
    yield {"status": {"shop": {"tier": "none"}}}
    side.modify("shop", metadata={"labels": {"tier": "gold"}})
    yield {"status": {"shop": {"tier": "gold"}}}
    side.delete("shop")
    yield {"notified": ["shop is closed."]}


@story
def timers(side):
    """Timers"""
    yield {}
    opened(side)
    yield {"status": {"shop": {"isPublished": False}}}
    side.dns.add("shop.example.com")
    yield {"status": {"shop": {"isPublished": True}}}


@story
def daemons(side):
    """Daemons"""
    yield {}
    opened(side)
    yield {"dns": {"shop.example.com"}}
    side.dns.clear()
    yield {"dns": {"shop.example.com"}}


@story
def indices(side):
    """Indices"""
    for name, shop in {"a": "shop", "b": "blog", "c": "shop"}.items():
        side.create("Secret", name, labels={"webapp": shop})
    side.create("Secret", "d")
    yield {}
    opened(side)
    yield {"status": {"shop": {"keys": ["a", "c"]}}}


@story
def subhandlers(side):
    """Subhandlers"""
    yield {}
    opened(side, spec={"hosts": ["a.example.com", "b.example.com"]})
    yield {"dns": {"a.example.com", "b.example.com"}}


@story
def activities(side):
    """Activities"""
    yield {}
    opened(side)
    yield {"dns": {"shop.example.com"}}


@story
def filters(side):
    """Filters"""
    gold, paused = {"tier": "gold"}, {"example.com/paused": ""}
    yield {}
    opened(side, "cheap")
    opened(side, "paused", labels=gold, annotations=paused)
    opened(side, "empty", labels=gold, spec={})
    opened(side, labels=gold)
    yield {"dns": {"shop.example.com"}}


@story
def errors(side):
    """Errors"""
    yield {}
    opened(side, "nowhere", spec={})
    opened(side)
    yield {"status": {"nowhere": {"attempts": 1}, "shop": {"attempts": 3}}}


@story
def parameters(side):
    """Parameters"""
    yield {}
    opened(side, "me")
    yield {"dns": {"shop.me.example.com", "blog.me.example.com"}}


@story
def transformations(side):
    """Transformations"""
    yield {}
    opened(side, spec={"hosts": ["shop.example.com"]})
    yield {"spec": {"shop": {"hosts": ["shop.example.com", "www.example.com"]}}}


@story
def children(side):
    """Children"""
    yield {}
    opened(side)
    yield {"children": {"shop": ({"host": "shop.example.com"}, [("WebApp", "shop", True)])}}


@story
def scale(side):
    """Scale"""
    labels = {"app": "shop"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "shop"}]}}
    side.create("Deployment", "shop", spec={"selector": {"matchLabels": labels}, "template": template})
    yield {}
    opened(side, spec={"replicas": 3})
    yield {"replicas": {"shop": 3}}


@story
def kubernetes_events(side):
    """Kubernetes Events"""
    yield {}
    opened(side)
    recorded = {("Normal", "Published", "The shop is open."), ("Warning", "Crowded", "The shop is full.")}
    yield {"events": recorded}


@pytest.mark.parametrize("title", STORY)
def test_kopf_and_opkit_examples_have_the_same_effects(title, cluster):
    at_end = []
    for framework, run, source in zip(("kopf", "opkit"), (run_kopf, run_opkit), PAIRS[title], strict=True):
        side = Side(cluster, framework, re.sub("[^a-z]+", "-", title.lower()))
        steps = STORY[title](side)
        next(steps)
        with run(source, side):
            for expected in steps:
                side.await_sight(**expected)
        at_end.append({key: value for key, value in side.seen().items() if key != "held"})
    assert at_end[0] == at_end[1]


def test_every_example_has_a_scenario():
    assert set(PAIRS) == set(STORY)
