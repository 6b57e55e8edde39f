"""Test how the injector loads handlers. Each case runs pytest on a small project."""

import importlib
import os
import subprocess
import sys
import textwrap

import pytest

HANDLERS = """
import opkit
CACHE = {}
class MyError(Exception): ...
def create_dns(host): raise AssertionError("the real one was called")
@opkit.reconcile("x.io", "v1", "webs")
def go(spec, uid, patch):
    if "host" in spec:
        create_dns(spec["host"])
    if "fail" in spec:
        raise MyError("no")
    patch.status["cached"] = len(CACHE)
    CACHE[uid] = 1
"""

PACKAGE = {
    "myop/__init__.py": "",
    "myop/util.py": "def hello(): return 'hi'\n",
    "myop/main.py": "from .controllers import a, b\n",
    "myop/controllers/__init__.py": "",
    "myop/controllers/a.py": """
        import opkit
        from ..util import hello
        @opkit.reconcile("v1", "configmaps")
        def a(patch): patch.meta["annotations"] = {"said": hello()}
    """,
    "myop/controllers/b.py": """
        import opkit
        from myop.util import hello
        @opkit.reconcile("v1", "secrets")
        def b(secret): hello()
    """,
}

NEIGHBOURS = {
    f"{which}/{name}.py": text
    for which in "ab"
    for name, text in {
        "helper": f"X = {which!r}\n",
        "children": f"import helper\ndef name(): return helper.X + {which!r}\n",
        "handlers": """
            import opkit, children
            @opkit.reconcile("x.io", "v1", "webs")
            def go(patch):
                import helper
                patch.status["who"] = children.name() + helper.X
        """,
    }.items()
}


@pytest.fixture
def passes(tmp_path):
    """Return a function that writes a project and asserts that its tests pass. `cwd` is relative to it."""

    def run(files, tests, cwd=".", name="test_it.py"):
        for path, text in {**files, name: tests}.items():
            (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / path).write_text(textwrap.dedent(text))
        (tmp_path / cwd).mkdir(exist_ok=True)
        done = subprocess.run(
            [
                sys.executable,
                "-c",
                "import pytest, sys; sys.exit(pytest.main(sys.argv[1:]))",
                "-q",
                "-p",
                "no:cacheprovider",
                str(tmp_path / name),
            ],
            cwd=tmp_path / cwd,
            env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1"},
            capture_output=True,
            text=True,
            timeout=90,
        )
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-1000:]

    return run


def test_injector_uses_the_module_that_the_test_imported(passes):
    """Earlier patches apply, and classes keep their identity."""
    passes(
        {"handlers.py": HANDLERS},
        """
        import pytest
        import handlers

        @pytest.fixture
        def dns(mocker):
            return mocker.patch("handlers.create_dns")

        def test_patched_first(dns, event_injector):
            op = event_injector("handlers.py")
            op.add("webs", "x", spec={"host": "a"})
            op.drain()
            dns.assert_called_once_with("a")

        def test_monkeypatched_first(monkeypatch, event_injector):
            called = []
            monkeypatch.setattr(handlers, "create_dns", called.append)
            op = event_injector(handlers.__file__)
            op.add("webs", "x", spec={"host": "a"})
            op.drain()
            assert called == ["a"]

        def test_classes(event_injector):
            op = event_injector(handlers.__file__)
            op.add("webs", "x", spec={"fail": True})
            op.drain()
            assert isinstance(op.calls("go")[-1].error, handlers.MyError)
            import sys
            assert sys.modules["handlers"] is handlers
        """,
    )


def test_each_injector_gets_fresh_globals_if_the_test_does_not_import(passes):
    passes(
        {"handlers.py": HANDLERS},
        """
        import pytest
        @pytest.mark.parametrize("time", [1, 2])
        def test_fresh(event_injector, time, mocker):
            op = event_injector("handlers.py")
            mocker.patch("handlers.create_dns")
            web = op.add("webs", "x", spec={"host": "a"})
            op.drain()
            assert op.get(web).status == {"cached": 0}
        """,
    )


@pytest.mark.full
def test_path_is_relative_to_the_test_file_and_then_to_the_cwd(passes):
    other = HANDLERS.replace("len(CACHE)", "'other'")
    passes(
        {"sub/handlers.py": HANDLERS, "elsewhere/handlers.py": other, "elsewhere/only_here.py": other},
        """
        def test_beside(event_injector):
            op = event_injector("handlers.py")
            web = op.add("webs", "x", spec={})
            op.drain()
            assert op.get(web).status == {"cached": 0}

        def test_current_folder(event_injector):
            op = event_injector("only_here.py")
            web = op.add("webs", "x", spec={})
            op.drain()
            assert op.get(web).status == {"cached": "other"}
        """,
        cwd="elsewhere",
        name="sub/test_it.py",
    )


@pytest.mark.parametrize("imported", [True, False], ids=["imported", "by-name-only"])
@pytest.mark.full(keep=1)
def test_package_can_be_loaded_by_module_or_name_and_mocked(passes, imported):
    by_module = """
        import sys
        import myop.main
        import myop.controllers.a as a

        def test_object(event_injector):
            said(event_injector(myop.main))
            assert sys.modules["myop.controllers.a"] is a

        def test_mock(event_injector, mocker):
            mocker.patch("myop.controllers.a.hello", return_value="patched")
            said(event_injector(myop.main), "patched")

        def test_mock_of_the_other_place(event_injector, mocker):
            mocker.patch.object(a, "hello", return_value="patched")
            said(event_injector("myop.main"), "patched")

        def test_submodule(event_injector):
            said(event_injector(a))
    """
    passes(
        {**PACKAGE, "pytest.ini": "[pytest]\npythonpath = .\n"},
        """
        def said(op, what="hi"):
            cm = op.add("configmaps", "a")
            op.drain()
            assert op.get(cm).meta.annotations["said"] == what

        def test_name(event_injector):
            op = event_injector("myop.main")
            said(op)
            op.add("secrets", "s")
            op.drain()
            assert len(op.calls("b")) == 1
        """
        + (textwrap.indent(textwrap.dedent(by_module), " " * 8) if imported else ""),
    )


def test_sibling_modules_with_equal_names_are_isolated(passes):
    """This holds in any order and for late imports, and the test's own import is kept."""
    passes(
        NEIGHBOURS,
        """
        import sys
        from pathlib import Path
        import pytest
        sys.path.insert(0, str(Path(__file__).parent / "a"))
        import helper

        @pytest.mark.parametrize("which", ["a", "b", "a", "b", "b", "a"])
        def test_it(event_injector, which):
            op = event_injector(Path(__file__).parent / which / "handlers.py")
            web = op.add("webs", "x")
            op.drain()
            assert op.get(web).status["who"] == which * 3

        def test_both_at_once(event_injector):
            for which in ("a", "b"):
                op = event_injector(f"{which}/handlers.py")
                web = op.add("webs", "x")
                op.drain()
                assert op.get(web).status["who"] == which * 3

        def test_the_tests_own_import_stays():
            assert sys.modules["helper"] is helper and helper.X == "a"
        """,
    )


@pytest.mark.parametrize("imported", [True, False], ids=["imported", "loaded"])
@pytest.mark.full(keep=1)
def test_restart_resets_module_globals_and_keeps_mocks(passes, imported):
    passes(
        {"handlers.py": HANDLERS},
        ("import handlers\n" if imported else "")
        + textwrap.dedent("""
        import sys
        import pytest

        @pytest.mark.parametrize("kill", [True, False])
        def test_restart(event_injector, mocker, kill):
            op = event_injector("handlers.py")
            sys.modules["handlers"].CACHE.clear()  # the test's own import is one module for all of its tests
            dns = mocker.patch("handlers.create_dns")
            module, first = sys.modules["handlers"], sys.modules["handlers"].CACHE
            for name in ("a", "b"):
                op.add("webs", name, spec={"host": name})
                op.drain()
            assert [op.get("webs", name).status["cached"] for name in "ab"] == [0, 1]
            op.restart(kill=kill)
            op.drain()
            assert sys.modules["handlers"] is module and module.CACHE is not first
            assert sorted(op.get("webs", name).status["cached"] for name in "ab") == [0, 1]
            assert dns.call_count == 4
            mocker.stopall()
            assert module.create_dns.__name__ == "create_dns"

        def test_converges(event_injector):
            op = event_injector("handlers.py")
            sys.modules["handlers"].CACHE.clear()
            op.add("webs", "a", spec={})
            op.settle()
            op.check_converges()
        """),
    )


def test_restart_reloads_sibling_modules(passes):
    passes(
        {
            "handlers.py": """
            import opkit, client
            @opkit.reconcile("x.io", "v1", "webs")
            def go(patch): patch.status["calls"] = client.call()
            """,
            "client.py": """
            calls = 0
            def call():
                global calls
                calls += 1
                return calls
            """,
        },
        """
        def test_neighbour(event_injector):
            op = event_injector("handlers.py")
            web = op.add("webs", "a")
            op.drain()
            op.restart(kill=True)
            op.drain()
            assert op.get(web).status["calls"] == 1
        """,
    )


@pytest.mark.parametrize("option", ["on_update=changed", "when=changed", "generic=~~opkit.filter.generic(changed)", ""])
def test_reloaded_module_registers_its_handlers_once(tmp_path, monkeypatch, event_injector, option):
    """The reload also creates new function objects for the options."""
    name = f"run_twice_{len(option)}"  # registrations persist in this process
    (tmp_path / f"{name}.py").write_text(
        "import opkit\n"
        "def changed(*bodies): return True\n"
        f"@opkit.reconcile('example.com', 'v1', 'webs', {option})\n"
        "def go(body): ...\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module(name)
    importlib.reload(module)
    op = event_injector(module)
    op.add("webs", "a")
    op.drain()
    assert [call.controller for call in op.calls()] == ["go"]


PATCHED = """
import opkit
LIMIT = 60
CONFIG = {"of": "handlers"}
_made = None
class Client:
    def get(self): return "real"
client = Client()
def call(): return "real"
def lazy():
    global _made
    _made = _made or Client()
    return _made
@opkit.reconcile("x.io", "v1", "webs")
def go(patch):
    seen = {"limit": LIMIT, "config": CONFIG, "call": call(), "lazy": lazy().get(), "client": client.get()}
    patch.status.update(seen, new=Client().get())
"""


@pytest.mark.parametrize("when", ["loaded", "imported", "before"])
@pytest.mark.full(keep=1)
def test_patches_outlive_restarts(passes, when):
    passes(
        {"handlers.py": PATCHED},
        ("" if when == "loaded" else "import handlers\n")
        + f"BEFORE = {when == 'before'}\n"
        + textwrap.dedent("""
        import sys
        from unittest.mock import Mock
        import pytest

        REAL = dict.fromkeys(["call", "lazy", "client", "new"], "real") | {"limit": 60, "config": {"of": "handlers"}}

        class Fake:
            def get(self): return "fake"

        def mock(): return Mock(return_value="fake")

        PATCHES = [
            ("LIMIT", lambda: 1, {"limit": 1}),
            ("call", lambda: lambda: "fake", {"call": "fake"}),
            ("call", mock, {"call": "fake"}),
            ("Client", lambda: Fake, {"lazy": "fake", "new": "fake"}),
            ("Client.get", mock, {"lazy": "fake", "client": "fake", "new": "fake"}),
            ("client.get", mock, {"client": "fake"}),
        ]
        if not BEFORE:  # then they look like the module's own changes
            PATCHES += [("CONFIG", dict, {"config": {}}), ("_made", Fake, {"lazy": "fake"})]

        @pytest.mark.parametrize(("name", "make", "seen"), PATCHES)
        def test_patched(event_injector, monkeypatch, name, make, seen):
            op = None if BEFORE else event_injector("handlers.py")
            monkeypatch.setattr(f"handlers.{name}", make())
            op = op or event_injector("handlers.py")
            for name in "abc":
                op.add("webs", name)
                op.restart()
                op.drain()
                assert op.get("webs", name).status == REAL | seen

        def test_after(event_injector):
            op = event_injector("handlers.py")
            for name in "ab":
                op.add("webs", name)
                op.restart()
                op.drain()
                assert op.get("webs", name).status == REAL
        """),
    )


def test_patched_sibling_applies_to_from_imports_across_restarts(passes):
    passes(
        {
            "net.py": "def call(): return 'real'\n",
            "handlers.py": """
            import opkit
            from net import call
            @opkit.reconcile("x.io", "v1", "webs")
            def go(patch): patch.status["said"] = call()
            """,
        },
        """
        import net

        def test_it(event_injector, monkeypatch):
            monkeypatch.setattr(net, "call", lambda: "fake")
            op = event_injector("handlers.py")
            for name in "ab":
                op.add("webs", name)
                op.drain()
                assert op.get("webs", name).status == {"said": "fake"}
                op.restart()
        """,
    )


def test_two_operators_in_one_folder_are_independent(passes):
    other = HANDLERS.replace("webs", "others").replace("def go", "def other")
    passes(
        {"webs.py": HANDLERS, "others.py": other},
        """
        import sys

        def test_loaded(event_injector, mocker):
            webs, others = event_injector("webs.py"), event_injector("others.py")
            first, second = mocker.patch("webs.create_dns"), mocker.patch("others.create_dns")
            webs.add("webs", "a", spec={"host": "a"})
            webs.drain()
            others.add("others", "a", spec={"host": "b"})
            others.drain()
            first.assert_called_once_with("a")
            second.assert_called_once_with("b")

        def test_imported(event_injector):
            assert "webs" not in sys.modules
            import others, webs
            for file, handler in (("webs.py", "go"), ("others.py", "other")):
                op = event_injector(file)
                op.add(file.removesuffix(".py"), "a", spec={})
                op.drain()
                assert [call.handler for call in op.calls()] == [handler]
        """,
    )


@pytest.mark.full
def test_restart_reloads_an_imported_package_in_another_folder(passes):
    passes(
        {
            "deploy/handlers.py": "from myop import main\n",
            "src/myop/__init__.py": "",
            "src/myop/main.py": HANDLERS,
            "pytest.ini": "[pytest]\npythonpath = src\n",
        },
        """
        import pytest

        @pytest.mark.parametrize("time", [1, 2])
        def test_it(event_injector, time):
            op = event_injector("deploy/handlers.py")
            web = op.add("webs", "a", spec={})
            op.drain()
            op.restart()
            op.drain()
            assert op.get(web).status == {"cached": 0}
        """,
    )


@pytest.mark.full
def test_imports_inside_handlers_are_isolated_and_reloaded(passes):
    late = "calls = []\ndef call():\n    calls.append(1)\n    return {!r} + str(len(calls))\n"
    handlers = """
        import opkit
        @opkit.reconcile("x.io", "v1", "webs")
        def go(patch):
            import late
            patch.status["said"] = late.call()
    """
    passes(
        {
            f"{which}/{name}.py": text
            for which in "ab"
            for name, text in {"late": late.format(which), "handlers": handlers}.items()
        },
        """
        def test_both_at_once(event_injector):
            both = {which: event_injector(f"{which}/handlers.py") for which in "ab"}
            for _ in range(2):
                for which, op in both.items():
                    if not op.exists("webs", "x"):
                        op.add("webs", "x")
                    op.restart()
                    op.drain()
                    assert op.get("webs", "x").status == {"said": f"{which}1"}

        def test_the_end():
            import sys
            assert "late" not in sys.modules
        """,
    )


@pytest.mark.full
def test_equally_named_siblings_in_one_injector_survive_restarts(passes):
    files = {
        f"{which}/{name}.py": text
        for which, plural in {"a": "webs", "b": "gadgets"}.items()
        for name, text in {
            "helper": f"X = {which!r}\n",
            "children": f"import helper\nname = helper.X + {which!r}\n",
            "handlers": f"""
                import opkit, children
                CACHE = []
                @opkit.reconcile("x.io", "v1", "{plural}")
                def go(patch):
                    CACHE.append(1)
                    patch.status["who"] = children.name * len(CACHE)
            """,
        }.items()
    }
    passes(
        files,
        """
        def test_it(event_injector):
            op = event_injector(["a/handlers.py", "b/handlers.py"])
            web, gadget = op.add("webs", "w"), op.add("gadgets", "g")
            for n in range(1, 4):
                op.settle()
                assert op.get("webs", "w")["status"]["who"] == "aa", n
                assert op.get("gadgets", "g")["status"]["who"] == "bb", n
                op.modify_status(web, {"who": None})
                op.modify_status(gadget, {"who": None})
                op.restart()
        """,
    )
