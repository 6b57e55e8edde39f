"""Test how `opkit run` treats the environment variables from which `kopf run` reads its options."""

import pytest

from opkit._cli import run as run_module

KOPF = "import kopf\n@kopf.on.create('configmaps')\ndef note(**_): ...\n"
OPKIT = "import opkit\n@opkit.reconcile('v1', 'configmaps')\ndef keep(body): ...\n"


@pytest.fixture
def run(write, opkit_command, monkeypatch):
    """Return a function that runs the command until the operator would start. The result has the parsed `options`."""

    def run(*words, handlers=KOPF, **variables):
        options = {}

        def stop(*_):
            context = run_module.click.get_current_context()
            options.update(context.params)
            context.exit()

        write(handlers=handlers)
        monkeypatch.setattr(run_module, "default_signals_in_forks", stop)
        for name, value in variables.items():
            monkeypatch.setenv(name if name.startswith("OPKIT_") else f"KOPF_RUN_{name}", value)
        result = opkit_command("run", "handlers.py", *words)
        result.options = options
        return result

    return run


@pytest.mark.parametrize(
    ("variables", "option", "value"),
    [
        ({"NAMESPACES": "a  b-*,!b-test"}, "watch_namespace", ("a", "b-*,!b-test")),
        ({"NAMESPACES": "a", "NAMESPACE": "b"}, "watch_namespace", ("a", "b")),
        ({"NAMESPACES": "a", "CLUSTERWIDE": "false"}, "watch_namespace", ("a",)),
        ({"NAMESPACES": ""}, "watch_namespace", ()),
        ({"CLUSTERWIDE": "1"}, "all_namespaces", True),
        ({"STANDALONE": "True", "PEERING": "shop"}, "standalone", True),
        ({"VERBOSE": "yes"}, "verbose", True),
        ({"DEBUG": "on"}, "debug", True),
        ({"QUIET": "1"}, "quiet", True),
        ({"LOG_FORMAT": "JSON"}, "log_format", "json"),
        ({"LOG_PREFIX": "no"}, "log_prefix", False),
        ({"LOG_REFKEY": "k8s"}, "log_refkey", "k8s"),
        ({"LIVENESS_ENDPOINT": "http://127.0.0.1:0/ok"}, "liveness", "http://127.0.0.1:0/ok"),
        ({"MODULES": "json string"}, "module", ("json", "string")),
    ],
)
@pytest.mark.full(keep=3)
def test_a_variable_sets_its_option(run, variables, option, value):
    assert run(**variables).options[option] == value


@pytest.mark.parametrize(
    ("words", "variables", "option", "value"),
    [
        (["-n", "a"], {"NAMESPACES": "b"}, "watch_namespace", ("a",)),
        (["-A"], {"NAMESPACE": "b"}, "watch_namespace", ()),
        ([], {"NAMESPACES": "b", "OPKIT_RUN_WATCH_NAMESPACE": "a"}, "watch_namespace", ("a",)),
        (["-n", "a"], {"CLUSTERWIDE": "1"}, "all_namespaces", False),
        (["-q"], {"VERBOSE": "1"}, "verbose", False),
        (["--lease", "a"], {"STANDALONE": "1"}, "standalone", False),
        (["--lease", "a"], {"PEERING": "shop"}, "lease", "a"),
        (["--metrics", ":8080"], {"LIVENESS_ENDPOINT": "http://0.0.0.0:8080/healthz"}, "liveness", None),
    ],
)
@pytest.mark.full(keep=3)
def test_opkits_own_options_win_with_a_warning(run, words, variables, option, value):
    result = run(*words, **variables)
    assert result.options[option] == value and f"KOPF_RUN_{next(iter(variables))} is ignored" in result.stderr


UNUSABLE = [
    ("PEERING", "shop", "--leader-election single"),
    ("PEERING_NAME", "shop", "--leader-election single"),
    ("PRIORITY", "100", "--leader-election single"),
    ("DEV", "true", "opkit dev"),
    ("VERBOSE", "loud", "true or false"),
    ("LOG_FORMAT", "xml", "json"),
    ("LIVENESS_ENDPOINT", "8080", "http://"),
    ("MODULES", "gone.handlers", "unset"),
]


@pytest.mark.parametrize(("name", "value", "fix"), UNUSABLE)
@pytest.mark.full(keep=3)
def test_with_kopf_handlers_an_unusable_variable_is_rejected(run, name, value, fix):
    result = run(**{name: value})
    (line,) = result.stderr.splitlines()
    assert result.exit_code == 2 and line.startswith(f"Error: KOPF_RUN_{name} ") and fix in line


@pytest.mark.parametrize(("name", "value", "fix"), UNUSABLE)
@pytest.mark.full(keep=3)
def test_without_kopf_handlers_it_gets_a_warning(run, name, value, fix):
    result = run(handlers=OPKIT, **{name: value})
    assert result.options and f"KOPF_RUN_{name} " in result.stderr and fix in result.stderr


@pytest.mark.parametrize(
    "variables", [{"NAMESPACES": ","}, {"NAMESPACE": "$(POD_NAMESPACE)"}, {"NAMESPACE": "a", "CLUSTERWIDE": "1"}]
)
def test_an_unclear_scope_is_always_rejected(run, variables):
    result = run(handlers=OPKIT, **variables)
    assert result.exit_code == 2 and result.stderr.startswith("Error: KOPF_RUN_NAMESPACE")


def test_variables_without_an_effect_in_kopf_are_not_mentioned(run):
    result = run(SERVICE_HOST="10.0.0.1", PORT="tcp://10.0.0.1:80", DEV="false", PRIORITY="0")
    assert result.options and "KOPF_RUN" not in result.stderr


def test_every_option_of_kopf_is_honored_or_reported(run):
    from kopf.cli import run as kopf_run

    names = [one.name.upper() for one in kopf_run.params if one.param_type_name == "option"]
    result = run("-A", "--lease", "a", handlers=OPKIT, **dict.fromkeys(names, "x"))
    assert [name for name in names if f"KOPF_RUN_{name}" not in result.stderr] == []
