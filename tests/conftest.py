"""Configure the session, provide certificates, and check that no test modifies a cached body or prints a secret."""

import collections
import datetime
import gc
import ipaddress
import os
import re
import subprocess
import sys
from pathlib import Path

import hypothesis
import pytest

from opkit import _logging
from opkit._core.api.body import clone
from opkit._redaction import frames
from opkit._runtime.cache import bodies, store

# `benchmarks` is not installed with the package. Append the path, so that the installed opkit is still the one tested.
sys.path.append(str(Path(__file__).parents[1]))

# Without cached bytecode, each of the many subprocesses would compile opkit and its libraries again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

pytest.register_assert_rewrite("tests.support.manifest_checks", "tests.support.webhook_cases")

# The recorded projects in it have tests of their own, which run in a subprocess.
collect_ignore = ["compat"]

# The defaults waste time on young objects, and those of `opkit run` keep the clusters of too many finished tests.
GC_THRESHOLDS = (20_000, 5, 5)

# Their fault searches take as long as a thousand other tests.
SLOW_SAMPLES = ("samples/buckets/", "samples/database/")

LEFT_TO_FULL_RUN = "Tests marked `full` do not run, unless you set OPKIT_TEST_FULL=1 or name one as FILE::TEST."


def pytest_addoption(parser):
    parser.addoption("--serialize-bodies", action="store_true", help="serialize each cached body immediately")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    from tests.support.sizes import SEED, cases

    gc.set_threshold(*GC_THRESHOLDS)
    if SEED and config.option.hypothesis_seed is None:
        config.option.hypothesis_seed = str(SEED)
    hypothesis.settings.register_profile(
        "opkit",
        max_examples=cases(100),
        derandomize=config.option.hypothesis_seed is None,
        database=None,
        deadline=None,
        suppress_health_check=[hypothesis.HealthCheck.too_slow],
    )
    hypothesis.settings.load_profile("opkit")


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes():
    """Fill the caches of a new environment before the workers start. Each would repeat that, and grow by 260 MB."""
    programs = [
        "import kubernetes, hypothesis.strategies as st; kubernetes.client.CoreV1Api; st.text().validate()",
        "import kopf, opkit.testing._injector",
    ]
    for process in [subprocess.Popen([sys.executable, "-c", program]) for program in programs]:
        process.wait()


def pytest_report_header(config):
    from tests.support.sizes import IS_FULL, SEED

    own = config.option.hypothesis_seed
    option = "" if own is None else f" --hypothesis-seed={own}"
    return f"randomized tests: OPKIT_TEST_SEED={SEED} OPKIT_TEST_FULL={IS_FULL:d}{option}"


def pytest_collection_modifyitems(config, items):
    """Deselect the tests marked `full` in a short run, except those that an argument names as FILE::TEST."""
    from tests.support.sizes import IS_FULL

    if IS_FULL:
        return
    # pytest collects only the named tests of such a file.
    files = [argument.partition("::")[0] for argument in config.args if "::" in argument]
    named = {Path(os.path.abspath(config.invocation_params.dir / file)) for file in files}
    marked = collections.defaultdict(list)
    for item in items:
        keeps = [marker.kwargs.get("keep", 0) for marker in item.iter_markers("full")]
        # Users copy the samples, and their pytest does not know the marker.
        is_slow_search = item.get_closest_marker("opkit_faults") and item.nodeid.startswith(SLOW_SAMPLES)
        if is_slow_search or (item.nodeid.startswith("samples/") and item.originalname == "test_schema"):
            keeps.append(0)
        if keeps and item.path not in named:
            marked[item.parent, item.originalname, min(keeps)].append(item)
    left_out = set()
    for (_, _, keep), cases in marked.items():
        # Even spacing from the first case to the last varies every parameter of a product.
        kept = {round(number * (len(cases) - 1) / max(keep - 1, 1)) for number in range(keep)}
        left_out.update(item for index, item in enumerate(cases) if index not in kept)
    # Skipping them would cost seconds, and hide the tests that are skipped for another reason.
    config.hook.pytest_deselected(items=[item for item in items if item in left_out])
    items[:] = [item for item in items if item not in left_out]


def pytest_terminal_summary(terminalreporter):
    from tests.support.sizes import IS_FULL

    if not IS_FULL:
        terminalreporter.write_line(LEFT_TO_FULL_RUN)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """
    Keep the variables of opkit's frames, unless the test is marked `hidden_variables`.

    An autouse fixture would come too late for an operator that a module's fixture starts.
    """
    if not item.path.is_relative_to(Path(__file__).parent):  # the samples run as they do for users
        return (yield)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(frames, "keeps_variables", not item.get_closest_marker("hidden_variables"))
        return (yield)


def pytest_collection_finish():
    gc.collect()
    gc.freeze()  # modules and test items live until the end, so later collections need not scan them


@pytest.fixture(scope="module", autouse=True)
def gc_thresholds():
    """Restore the thresholds, which an earlier module may have changed by calling `opkit run` in this process."""
    gc.set_threshold(*GC_THRESHOLDS)


@pytest.fixture
def write_pair():
    """Return a function that writes a loopback certificate and its key to a folder, and returns the certificate."""

    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    def write_pair(folder):
        folder.mkdir(exist_ok=True)
        key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "test")])
        now = datetime.datetime.now(datetime.UTC)
        names = [x509.IPAddress(ipaddress.ip_address("127.0.0.1")), x509.DNSName("localhost")]
        certificate = (
            x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(hours=1))
            .not_valid_after(now + datetime.timedelta(hours=1))
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .sign(key, hashes.SHA256())
        )
        pem, form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
        (folder / "tls.crt").write_bytes(certificate.public_bytes(pem))
        (folder / "tls.key").write_bytes(key.private_bytes(pem, form, serialization.NoEncryption()))
        return certificate.public_bytes(pem).decode()

    return write_pair


@pytest.fixture(autouse=True)
def outside_a_pod(monkeypatch):
    """Keep tests that fake a service account away from the cluster that they may run in."""
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)


@pytest.fixture
def serialized_bodies(monkeypatch):
    """Serialize each cached body immediately, as production does only beyond its memory budget."""
    monkeypatch.setattr(store, "MAX_DECODED", 0)
    monkeypatch.setattr(bodies, "MIN_DECODED", 0)


@pytest.fixture(params=["decoded", "serialized"])
def either_cache(request):
    """Run a test with the production cache setting, and again with every body serialized."""
    if request.param == "serialized":
        request.getfixturevalue("serialized_bodies")


@pytest.fixture(autouse=True)
def serialize_bodies_option(request):
    if request.config.getoption("--serialize-bodies"):
        request.getfixturevalue("serialized_bodies")


@pytest.fixture(autouse=True)
def working_logs(request, monkeypatch):
    """Fail a test in which logging fails, such as for a wrong format string, although opkit continues."""
    failures = []
    if not request.node.get_closest_marker("failing_logs"):
        monkeypatch.setattr(_logging, "report_failure", lambda record, error: failures.append((record, error)))
    yield
    assert not failures


@pytest.fixture(autouse=True)
def unchanged_bodies(monkeypatch):
    """Fail a test that modifies a cached body."""
    held = collections.deque(maxlen=10_000)
    hold = bodies.Bodies._hold

    def note(self, uid, raw, entry):
        held.append((raw, clone(raw)))
        hold(self, uid, raw, entry)

    monkeypatch.setattr(bodies.Bodies, "_hold", note)
    yield
    for raw, before in held:
        assert raw == before, "a body was changed that a store has"


# The secrets in this suite: random server tokens, headers, keys, and made-up values in plain text or base64.
SECRETS = re.compile(r"\b[0-9a-f]{32}\b|Bearer [^\s*.]|PRIVATE KEY|nobody-may-see|bm9ib2R5LW1heS1zZW|m9ib2R5LW1heS1zZW")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Fail a test whose logs or output contain a secret."""
    report = yield
    leaks = [title for title, text in report.sections if SECRETS.search(text)]
    if leaks and report.passed:
        report.outcome, report.longrepr = "failed", f"a secret is in: {', '.join(leaks)}"
    return report
