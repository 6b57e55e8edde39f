"""Test how the fault search judges an operator that has missed the state between two changes."""

import zlib

import pytest

pytest_plugins = ["pytester"]

# The operator creates its Secret only for the first generation. That is a bug, unless the edit stops it.
TEST = """
    import opkit

    def test_it(event_injector):
        registry = opkit.Registry()
        if {uses_defaults}:
            opkit.use_defaults("0.4", registry)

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

    def run(edit, status, uses_defaults=False, step="drain"):
        pytester.makepyfile(test_it=TEST.format(edit=edit, status=status, uses_defaults=uses_defaults, step=step))
        replay = f"--opkit-replay={zlib.crc32(b'test_it.pytest_it'):08x}:down:1-2"
        plugins = ("-p", "no:cacheprovider", "-p", "no:hypothesispytest", "-p", "no:asyncio")
        return pytester.runpytest_inprocess("--assert=plain", *plugins, "-W", "error", replay)

    return run


def full(*values):
    return pytest.param(*values, marks=pytest.mark.full)


@pytest.mark.parametrize(
    ("edit", "status"),
    [
        ({"image": "pause:3.10"}, {"failoverImage": "web"}),
        full(NEW_IMAGE, {}),  # the old value equals the Secret's API version
        full({"image": "pause"}, {"failedImage": "invalid"}),
        full({"image": "acme/error-pages"}, {"message": "It runs acme/error-pages."}),
        full({"image": "fail"}, {"message": "It runs fail and fail2ban."}),
        full({"mode": "menopause"}, {"phase": "Failover", "mustard": True}),
        full({"size": 2}, {"conditions": [{"type": "Ready", "status": "True", "message": "It runs fail:1."}]}),
    ],
)
@pytest.mark.old_defaults
def test_unrelated_text_hides_no_bug(search, edit, status):
    search(edit, status).stdout.fnmatch_lines([FOUND, "1 attempt in 1 test: 1 failed, 0 skipped"])


GUESSES = pytest.mark.parametrize(
    ("edit", "status", "rule", "evidence"),
    [
        ({"isPaused": True}, {}, "pause-word", "spec.isPaused is True"),
        full({"hibernation": {"enabled": "on"}}, {}, "pause-word", "spec.hibernation.enabled is 'on'"),
        full({"pausereconcile": True}, {}, "uncertain-word", "spec.pausereconcile is True; *"),
        full({"desiredState": "SUSPENDED"}, {}, "pause-word", "spec.desiredState is 'SUSPENDED'"),
        full(NEW_IMAGE, {"phase": "InvalidSpec"}, "rejection-word", "status.phase is 'InvalidSpec'"),
        full(NEW_IMAGE, {"reason": "InvalidS3Bucket"}, "rejection-word", "status.reason is 'InvalidS3Bucket'"),
        full(NEW_IMAGE, {"message": "ValueError('x')"}, "rejection-word", "status.message is *"),
        full(NEW_IMAGE, {"message": "result=rejected"}, "rejection-word", "status.message is *"),
        full({"pausedAt": "v1"}, {}, "uncertain-word", "spec.pausedAt is 'v1'*"),
        full({"pausedReplicas": 0}, {}, "uncertain-word", "spec.pausedReplicas is 0*"),
        full(NEW_IMAGE, {"lastError": "too new"}, "rejection-word", "status.lastError is 'too new'"),
        full(
            NEW_IMAGE,
            {"conditions": [{"type": "Ready", "status": "False", "message": "It can't change."}]},
            "rejection-word",
            "status.conditions.Ready.message is *",
        ),
        full(
            {"size": 9}, {"note": "must be even"}, "uncertain-word", "status.note *a bug that Secret books is missing"
        ),
    ],
)


@GUESSES
@pytest.mark.old_defaults
def test_a_skip_names_its_rule_and_evidence(search, edit, status, rule, evidence):
    result = search(edit, status)
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(
        ["  1 skipped, because *", f"*::test_it: rule {rule}: Shop books: {evidence}", "words in *use_defaults*"]
    )


@GUESSES
def test_with_the_defaults_a_finding_suggests_a_checkpoint(search, edit, status, rule, evidence):
    result = search(edit, status, uses_defaults=True)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([FOUND, "*call op.checkpoint() before the test changes Shop books (test_it.py:21)."])


@pytest.mark.parametrize(
    "uses_defaults", [True, pytest.param(False, marks=[pytest.mark.full, pytest.mark.old_defaults])]
)
def test_the_operator_never_misses_a_checkpoint(search, uses_defaults):
    result = search(NEW_IMAGE, {}, uses_defaults, step="checkpoint")
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["  1 skipped, because *", "*::test_it: rule checkpoint: test_it.py:20"])
