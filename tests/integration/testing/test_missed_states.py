"""Test how the fault search judges an operator that has missed the state between two changes."""

import zlib

import pytest

pytest_plugins = ["pytester"]

# The operator creates its Secret only for the first generation. That is a bug, unless the edit stops it.
TEST = """
    import opkit

    def test_it(event_injector):
        registry = opkit.Registry()

        @opkit.reconcile("shops.v1.example.com", registry=registry)
        async def reconcile(name, meta, spec, cluster, patch):
            common = dict(apiVersion="v1", metadata=dict(name=name))
            if meta["generation"] == 1:
                await cluster.apply(dict(common, kind="Secret"))
            else:
                patch.status.update({status})
            data = dict(image=spec["image"], generation=str(meta["generation"]), n=str(spec.get("pausedReplicas")))
            await cluster.apply(dict(common, kind="ConfigMap", data=data))

        op = event_injector(registry)
        shop = op.add("shops", "books", spec=dict(image="v1"))
        op.{step}()
        op.modify(shop, dict(spec={edit}))
        op.drain()
        assert op.exists("secrets", "books")
"""
NEW_IMAGE = {"image": "v2"}
FOUND = "down while the test creates Shop books *: Secret books is never created"


@pytest.fixture
def search(pytester, monkeypatch):
    """Return a function that runs only the attempt in which the operator is down during both changes."""
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)

    def run(edit, status, step="drain"):
        pytester.makepyfile(test_it=TEST.format(edit=edit, status=status, step=step))
        replay = f"--opkit-replay={zlib.crc32(b'test_it.pytest_it'):08x}:down:1-2"
        plugins = ("-p", "no:cacheprovider", "-p", "no:hypothesispytest", "-p", "no:asyncio")
        return pytester.runpytest_inprocess("--assert=plain", *plugins, "-W", "error", replay)

    return run


@pytest.mark.parametrize(
    ("edit", "status"),
    [(NEW_IMAGE, {}), ({"isPaused": True}, {}), (NEW_IMAGE, {"phase": "InvalidSpec"})],
    ids=["plain", "pause", "rejection"],
)
@pytest.mark.full(keep=1)
def test_a_finding_suggests_a_checkpoint_whatever_the_fields_are_called(search, edit, status):
    result = search(edit, status)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([FOUND, "*call op.checkpoint() before the test changes Shop books (test_it.py:19)."])


def test_the_operator_never_misses_a_checkpoint(search):
    result = search(NEW_IMAGE, {}, step="checkpoint")
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["  1 skipped, because *", "*::test_it: rule checkpoint: test_it.py:18"])
