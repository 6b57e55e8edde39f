"""Test the output and exit status of `opkit check`."""

import json
import re
import subprocess
import sys
import textwrap

import pytest

GOOD = """
import opkit
@opkit.reconcile("example.com", "v1", "webapps")
def web(webapp): ...
"""

BAD = """
import opkit

@opkit.reconcile("example.com", "v1", "webapps", timeout=-1)
def one(webapp): ...

@opkit.reconcile("example.com", "v1", "webapps", label_selector="a=b", field_selector="metadata.name=x")
def two(webapp): ...

@opkit.reconcile("example.com", "v1", "webapps", controller="one")
def three(webapp): ...

@opkit.delete("example.com", "v1", "webapps", controller="one")
def four(body, diff): ...

@opkit.finalizer("example.com", "v1", "webapps", name="cleanup")
def five(webapp): ...

@opkit.filter.update("example.com", "v1", "webapps")
async def six(new, old): ...

@opkit.finalizer("v1", "pods", name="example.com/pods")
def seven(pod): ...

@opkit.startup()
def eight(body): ...
"""


def test_plan_is_printed_as_text(write, opkit_command):
    write(handlers=GOOD)
    result = opkit_command("check", "handlers.py")
    assert result.exit_code == 0
    assert "resource webapps.v1.example.com" in result.stdout and "web (handlers.py:3)" in result.stdout


def test_plan_is_printed_as_json(write, opkit_command):
    write(handlers=GOOD)
    result = opkit_command("check", "handlers.py", "-o", "json")
    data = json.loads(result.stdout)
    assert (result.exit_code, data["problems"]) == (0, [])
    assert data["plan"]["resources"][0]["controllers"][0]["name"] == "web"


def test_every_problem_is_printed_with_file_and_line(write, opkit_command):
    write(handlers=BAD)
    result = opkit_command("check", "handlers.py")
    lines = result.stdout.splitlines()
    assert result.exit_code == 1
    assert [line.split(": ")[0] for line in lines] == [f"handlers.py:{n}" for n in (4, 7, 10, 13, 16, 19, 22, 25)]
    assert result.stderr == "8 problems\n"


def test_every_problem_is_printed_as_json(write, opkit_command):
    write(handlers=BAD)
    result = opkit_command("check", "handlers.py", "-o", "json")
    data = json.loads(result.stdout)
    assert (result.exit_code, data["plan"], len(data["problems"])) == (1, None, 8)
    assert data["problems"][0]["file"] == "handlers.py" and data["problems"][0]["line"] == 4


def test_paths_inside_a_message_are_shortened(write, opkit_command):
    write(handlers=BAD)
    assert "already has a controller 'one' (handlers.py:4)" in opkit_command("check", "handlers.py").stdout


@pytest.mark.parametrize(
    "args, status, message",
    [
        pytest.param(["nofile.py"], 2, "no such file or folder: nofile.py", id="no-file"),
        pytest.param([], 2, "name a file with handlers", id="nothing"),
        pytest.param(["-m", "nosuch"], 2, "no such module: nosuch", id="no-module"),
        pytest.param(["--nope"], 2, "No such option", id="no-option"),
        pytest.param(["-o", "xml", "empty.py"], 2, "xml", id="no-format"),
        pytest.param(["empty.py"], 1, "no handlers in empty.py", id="no-handlers"),
        pytest.param(["broken.py"], 1, "broken.py:1: ZeroDivisionError: division by zero", id="import-fails"),
    ],
)
def test_errors_are_one_line(write, opkit_command, args, status, message):
    write(empty="", broken="1/0\n")
    result = opkit_command("check", *args)
    assert result.exit_code == status
    (line,) = result.stderr.splitlines()
    assert line.startswith("Error: ") and message in line and result.stdout == ""


def test_import_failure_is_a_problem_in_json_output(write, opkit_command):
    write(broken="1/0\n")
    result = opkit_command("check", "broken.py", "-o", "json")
    (problem,) = json.loads(result.stdout)["problems"]
    assert (result.exit_code, problem["file"], problem["line"]) == (1, "broken.py", 1)


def test_debug_option_prints_the_traceback(write, opkit_command):
    write(broken="1/0\n")
    stderr = opkit_command("check", "broken.py", "-d").stderr
    assert "Traceback" in stderr and stderr.splitlines()[-1].startswith("Error: broken.py:1:")


def test_module_option_checks_a_module(write, opkit_command):
    write(pkg__handlers=GOOD)
    assert opkit_command("check", "-m", "pkg.handlers").exit_code == 0


@pytest.mark.full
def test_check_opens_no_socket_and_imports_no_client(write, folder):
    write(handlers=GOOD)
    script = """
        import socket, sys
        def refuse(*args, **kwargs): raise AssertionError("a socket was opened")
        socket.socket = refuse
        from opkit._cli import main
        try:
            main(["check", "handlers.py"])
        except SystemExit as exit:
            assert not exit.code
        assert not {"kopf", "aiohttp", "kubernetes", "pykube"} & set(sys.modules)
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(script)], check=True, cwd=folder)


KOPF = """
import kopf
@kopf.on.startup()
def begin(**_): ...
@kopf.on.create("example.com", "v1", "webapps")
@kopf.on.update("example.com", "v1", "webapps")
def web(**_): ...
"""


def test_kopf_handlers_are_listed_beside_opkit_handlers(write, opkit_command):
    write(handlers=GOOD + KOPF)
    result = opkit_command("check", "handlers.py")
    assert result.exit_code == 0
    assert "kopf's and opkit's handlers for webapps.v1.example.com can run for the same object at once" in result.stderr
    assert re.search(r"create +web \(handlers.py:\d+\) for webapps.v1.example.com", result.stdout)
    assert result.stdout.endswith("; 3 kopf handlers\n")
    found = json.loads(opkit_command("check", "handlers.py", "-o", "json").stdout)["plan"]["kopf_handlers"]
    assert [(one["kind"], one["id"], one["resource"]) for one in found] == [
        ("startup", "begin", None),
        ("update", "web", "webapps.v1.example.com"),
        ("create", "web", "webapps.v1.example.com"),
    ]


def test_every_kind_of_kopf_handler_and_selector_is_listed(write, opkit_command):
    source = """
        import functools, kopf
        def one(**_): ...
        kopf.on.login()(kopf.login_with_kubeconfig)
        kopf.on.probe()(one)
        kopf.on.cleanup()(one)
        kopf.index(kind="Pod")(functools.partial(one))
        kopf.on.event(kopf.EVERYTHING)(one)
        kopf.daemon(category="all")(one)
        kopf.timer("example.com", kopf.EVERYTHING, interval=1)(one)
        kopf.on.field("apps/v1", "deployments", field="spec")(one)
        kopf.on.resume(lambda resource: True)(one)
        kopf.on.delete("v1", "pods")(one)
        kopf.on.validate("pods")(one)
        kopf.on.mutate("pods")(one)
    """
    write(handlers=textwrap.dedent(source))
    found = json.loads(opkit_command("check", "handlers.py", "-o", "json").stdout)["plan"]["kopf_handlers"]
    assert {one["kind"]: one["resource"] for one in found} == {
        "login": None,
        "probe": None,
        "cleanup": None,
        "index": "Pod",
        "event": "all resources",
        "daemon": "the category all",
        "timer": "all resources of example.com",
        "field": "deployments.v1.apps",
        "resume": "selected resources",
        "delete": "pods.v1",
        "validate": "pods",
        "mutate": "pods",
    }
    assert opkit_command("check", "handlers.py").stdout.endswith("\n12 kopf handlers\n")


def test_a_load_has_only_the_kopf_handlers_of_its_own_files(write, opkit_command):
    write(a=KOPF, b=GOOD)
    assert "kopf" in opkit_command("check", "a.py").stdout
    assert "kopf" not in opkit_command("check", "b.py").stdout


def test_an_opkit_handler_that_takes_a_kopf_index_is_rejected(write, opkit_command):
    write(handlers=GOOD + "import kopf\n@kopf.index('pods', id='webapp')\ndef pods(**_): ...\n")
    result = opkit_command("check", "handlers.py")
    assert result.exit_code == 1
    assert "web() takes webapp, which is a kopf index" in result.stdout


UNDECORATED = """
import typing
import opkit
WEBAPPS = ("example.com", "v1", "webapps")

@opkit.resource(*WEBAPPS)
class WebApp(opkit.Object): ...
class Child(WebApp): ...
class Bare(opkit.Object): ...

@opkit.reconcile(*WEBAPPS)
def web(): ...

def handler(webapp: %s): ...
opkit.%s
"""


@pytest.mark.parametrize(
    "annotation", ["Bare", "Child | None", "opkit.Object", "'opkit.Object | None'", "typing.Optional[Bare] = None"]
)
@pytest.mark.parametrize(
    "declaration",
    [
        "reconcile(*WEBAPPS)(handler)",
        "reconcile('pods', on_invalid=handler)(web)",
        "delete(*WEBAPPS)(handler)",
        "finalizer(*WEBAPPS)(handler)",
        "secondary('pods', of=WEBAPPS)(handler)",
        "references('secrets', of=WEBAPPS)(handler)",
        "poll(of=WEBAPPS, interval=1, each=True)(handler)",
        "validate(*WEBAPPS)(handler)",
        "mutate(*WEBAPPS)(handler)",
        "convert('example.com', 'shops', from_='v1', to='v2')(handler)",
    ],
)
@pytest.mark.full(keep=7)
def test_annotation_with_an_undecorated_class_is_a_problem(write, opkit_command, declaration, annotation):
    write(handlers=UNDECORATED % (annotation, declaration))
    result = opkit_command("check")
    assert result.exit_code == 1
    assert re.search(r"handlers.py:\d+: handler\(\) has the parameter 'webapp' .*@opkit.resource", result.stdout)


@pytest.mark.parametrize("command", ["run", "generate"])
def test_other_commands_report_an_undecorated_class(write, opkit_command, command):
    write(handlers=UNDECORATED % ("Bare", "validate(*WEBAPPS)(handler)"))
    result = opkit_command(command, "handlers.py")
    assert (result.exit_code, "annotated with Bare, which names no resource" in result.stderr) == (1, True)


@pytest.mark.parametrize("declaration", ["filter.add(*WEBAPPS)(handler)", "validate('pods', when=handler)(web)"])
def test_filter_that_expects_an_undecorated_class_is_a_problem(write, opkit_command, declaration):
    write(handlers=UNDECORATED % ("Bare | None", declaration))
    result = opkit_command("check")
    assert (result.exit_code, "annotated with Bare" in result.stdout) == (1, True)
