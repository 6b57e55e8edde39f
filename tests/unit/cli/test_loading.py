"""Test loading handlers from files, folders and modules."""

import pickle
import sys

import pytest

from opkit._registry.loader import LoadError, load, loaded_files

HANDLERS = "import opkit\n@opkit.reconcile('{0}')\ndef {0}(body): ...\n"
APPLES, PEARS = HANDLERS.format("apples"), HANDLERS.format("pears")


def loaded(paths, modules=()):
    """Return the names of the registered functions."""
    return [declaration.function.__name__ for declaration in load(paths, modules).declarations]


def failure(paths, modules=()):
    with pytest.raises(LoadError) as caught:
        load(paths, modules)
    return caught.value


def test_file_is_loaded_as_a_module_of_its_name(write):
    write(handlers=APPLES)
    assert loaded(["handlers.py"]) == ["apples"]
    assert sys.modules["handlers"].apples.__module__ == "handlers"


def test_modules_beside_the_file_can_be_imported(write):
    write(app__handlers="from lib.names import NAME\n" + APPLES, app__lib__names="NAME = 1")
    assert loaded(["app/handlers.py"]) == ["apples"]


def test_files_with_equal_names_load_as_different_modules(write):
    write(a__handlers=APPLES, b__handlers=PEARS)
    assert loaded(["a/handlers.py", "b/handlers.py"]) == ["apples", "pears"]
    assert sys.modules["handlers_2"].pears


def test_each_file_imports_its_own_sibling_of_a_shared_name(write):
    write(a__handlers="from near import *", a__near=APPLES, b__handlers="from near import *", b__near=PEARS)
    assert loaded(["a/handlers.py", "b/handlers.py"]) == ["apples", "pears"]


@pytest.mark.parametrize("name", ["operator", "queue", "json"])
def test_file_does_not_shadow_a_standard_library_module(write, name):
    standard = __import__(name)
    write(**{name: APPLES})
    assert loaded([f"{name}.py"]) == ["apples"]
    assert sys.modules[name] is standard


def test_folder_with_handlers_py_loads_only_that_file(write):
    write(app__handlers=APPLES, app__other=PEARS)
    assert loaded(["app"]) == ["apples"]


def test_folder_without_handlers_py_loads_all_but_tests_and_setup(write):
    write(app__a=APPLES, app__b=PEARS, app__test_a="1/0", app__conftest="1/0", app__setup="1/0")
    assert loaded(["app"]) == ["apples", "pears"]


def test_package_is_loaded_with_relative_imports(write):
    write({"app/__init__.py": "from . import fruit"}, app__fruit=APPLES)
    assert loaded(["app"]) == ["apples"]


def test_files_that_import_each_other_run_once(write):
    write(a="import b\n" + APPLES, b=PEARS)
    assert sorted(loaded(["a.py", "b.py"])) == ["apples", "pears"]


def test_module_is_found_in_the_current_folder(write):
    write(pkg__handlers=APPLES)
    assert loaded([], ["pkg.handlers"]) == ["apples"]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    "files, path",
    [
        pytest.param({"handlers.py": APPLES}, "handlers.py", id="file"),
        pytest.param({"handlers.py": "import fruit", "fruit.py": APPLES}, "handlers.py", id="imported"),
        pytest.param(
            {"handlers.py": "from lib import x", "lib/__init__.py": "", "lib/x.py": APPLES},
            "handlers.py",
            id="inner",
        ),
        pytest.param({"handlers/__init__.py": "from . import x", "handlers/x.py": APPLES}, "handlers", id="package"),
    ],
)
def test_loading_again_registers_the_same_handlers(write, files, path):
    write(files)
    assert [loaded([path]) for _ in range(3)] == [["apples"]] * 3
    assert "handlers" in sys.modules and "handlers_2" not in sys.modules


def test_sys_path_is_extended_once(folder, write):
    before = list(sys.path)
    write(a=APPLES, b=PEARS)
    load(["a.py", "b.py"])
    assert sys.path == [str(folder), *before]


@pytest.mark.parametrize("path", ["nofile.py", "nofolder/", "a/b/c.py"])
def test_missing_path_is_a_usage_error(folder, path):
    error = failure([path])
    assert error.is_usage and str(error) == f"no such file or folder: {path.rstrip('/')}"


def test_folder_without_python_files_is_a_usage_error(folder):
    (folder / "docs").mkdir()
    error = failure(["docs"])
    assert error.is_usage and "no Python files with handlers in the folder docs" in str(error)


@pytest.mark.parametrize("name", ["nosuch", "nosuch.handlers", "pkg.nosuch", ".", ".x", ""])
def test_missing_module_is_a_usage_error(write, name):
    write({"pkg/__init__.py": ""})
    assert failure([], [name]).is_usage


def test_nothing_is_loaded_when_a_path_is_missing(write):
    write(handlers="import sys; sys.ran = True\n" + APPLES)
    failure(["handlers.py", "nofile.py"])
    assert not hasattr(sys, "ran")


@pytest.mark.parametrize("source", ["", "x = 1\n"], ids=["empty", "no-declarations"])
def test_file_without_handlers_is_an_error(write, source):
    write(handlers=source)
    error = failure(["handlers.py"])
    assert not error.is_usage and "no handlers in handlers.py" in str(error)


@pytest.mark.parametrize(
    "source, message",
    [
        pytest.param("x = 1\ndef (:\n", "handlers.py:2: SyntaxError: invalid syntax, in `def (:`", id="syntax"),
        pytest.param("if 1:\nx\n", "handlers.py:2: IndentationError: expected an indented block", id="indentation"),
        pytest.param("\nx = 1 / 0\n", "handlers.py:2: ZeroDivisionError: division by zero, in `x = 1 / 0`", id="any"),
        pytest.param("import nosuch\n", "handlers.py:1: ModuleNotFoundError: No module named 'nosuch'", id="inner"),
        pytest.param("import json\njson.loads('{')\n", "handlers.py:2: JSONDecodeError:", id="within-a-library"),
        pytest.param("import sys\nsys.exit(0)\n", "handlers.py:2: calls sys.exit(0) while it is imported", id="exit"),
        pytest.param("raise SystemExit\n", "handlers.py:1: calls sys.exit() while it is imported", id="bare-exit"),
        pytest.param("raise ValueError('a\\nb')\n", "handlers.py:1: ValueError: a b, in", id="many-lines"),
        pytest.param("assert False\n", "handlers.py:1: AssertionError, in `assert False`", id="no-message"),
        pytest.param("x = '\0'\n", "null bytes", id="null-byte"),
        pytest.param(
            "import opkit\nopkit.Retry(initial=-1)\n",
            "handlers.py:2: ValueError: Retry(initial=-1)",
            id="ours",
        ),
    ],
)
def test_import_failure_is_one_line_with_the_users_location(write, source, message):
    write(handlers=source)
    error = failure(["handlers.py"])
    assert message in str(error) and "\n" not in str(error) and not error.is_usage
    assert "handlers" not in sys.modules


def test_nested_import_failure_names_the_innermost_user_line(write):
    write(handlers="import lib.x\n" + APPLES, lib__x="import nosuch\n")
    assert str(failure(["handlers.py"])).startswith("lib/x.py:1: ModuleNotFoundError: No module named 'nosuch'")


def test_failure_in_a_named_module_is_reported_with_its_location(write):
    write(handlers="1/0\n")
    error = failure([], ["handlers"])
    assert str(error).startswith("handlers.py:1: ZeroDivisionError") and not error.is_usage


def test_missing_dependency_is_not_reported_as_a_missing_module(write):
    write({"pkg/__init__.py": "import nosuch"})
    error = failure([], ["pkg"])
    assert not error.is_usage and "No module named 'nosuch'" in str(error)


def test_original_exception_is_kept_as_the_cause(write):
    write(handlers="1/0\n")
    assert isinstance(failure(["handlers.py"]).__cause__, ZeroDivisionError)


def test_keyboard_interrupt_is_not_caught(write):
    write(handlers="raise KeyboardInterrupt\n")
    with pytest.raises(KeyboardInterrupt):
        load(["handlers.py"])


def test_file_without_a_py_suffix_is_loaded(folder):
    (folder / "handlers").write_text(APPLES)
    assert loaded(["handlers"]) == ["apples"]


def test_relative_import_in_a_file_suggests_the_module_option(opkit_command, write):
    write(shop__handlers="from .models import Shop", shop__models="Shop = 1")
    result = opkit_command("check", "shop/handlers.py")
    assert result.exit_code == 1 and "name it with -m, as in `-m package.handlers`" in result.stdout + result.stderr


def test_a_missing_pydantic_names_the_extra(opkit_command, write, monkeypatch):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    write(handlers="import pydantic")
    result = opkit_command("check", "handlers.py")
    assert result.exit_code == 1 and "opkit's extra `models` installs it" in result.stdout + result.stderr


PACKAGE = {"shop/__init__.py": "TAX = 1", "shop/prices.py": "from shop import TAX\nAPPLE = 3 + TAX"}


@pytest.mark.parametrize(
    "price",
    [
        "from shop import prices\nprice = lambda: prices.APPLE",
        "def price():\n    import shop.prices\n    return shop.prices.APPLE",
        "from lib.till import APPLE\nprice = lambda: APPLE",
        "import importlib\nprice = lambda: importlib.import_module('shop.prices').APPLE",
    ],
    ids=["direct", "lazy", "indirect", "dynamic"],
)
def test_file_can_import_the_package_of_the_same_name(write, price):
    write(PACKAGE, shop=f"{price}\n{APPLES}", lib__till="from shop.prices import APPLE")
    for _ in range(2):
        (declaration,) = load(["shop.py"]).declarations
        assert declaration.function.__globals__["price"]() == 4
        assert pickle.loads(pickle.dumps(declaration.function)) is declaration.function


def test_another_file_can_import_the_package_of_the_same_name(write):
    write(PACKAGE, shop=APPLES, other="from shop import prices\n" + PEARS)
    assert loaded(["shop.py", "other.py"]) == ["apples", "pears"]


def test_file_keeps_its_name_beside_a_package_that_is_not_imported(write):
    write(PACKAGE, shop=APPLES)
    assert load(["shop.py"]).declarations[0].function.__module__ == "shop"


def test_injector_loads_and_restarts_a_file_that_imports_the_package_it_shadows(write, folder, event_injector):
    handlers = "@opkit.reconcile('example.com', 'v1', 'fruits')\ndef price(patch): patch.status['price'] = prices.APPLE"
    write(PACKAGE, shop=f"import opkit\nfrom shop import prices\n{handlers}")
    op = event_injector(folder / "shop.py")
    op.restart()
    fruit = op.add("fruits", "apple")
    op.settle()
    assert op.get(fruit)["status"]["price"] == 4


def test_the_files_include_the_modules_that_are_imported_later(write, folder):
    write(
        {"lib/deep/__init__.py": "raise RuntimeError"},
        handlers="lazy import first, missing, json\nlazy from lib.deep import second\n"
        + "def later():\n    import third\n"
        + APPLES,
        first="raise RuntimeError",
        lib__deep__second="from . import fourth\nimport handlers",
        lib__deep__fourth="not Python",
        third="",
        unused="",
    )
    load(["handlers.py"])
    names = ["first", "handlers", "lib/deep/__init__", "lib/deep/fourth", "lib/deep/second", "third"]
    assert loaded_files() == [str(folder / f"{name}.py") for name in names]


LAZY_MODEL = "import opkit\nlazy from models import Shop\n@opkit.reconcile('shops.v1.x.io')\ndef run(shop: Shop): ..."


@pytest.mark.parametrize("first_line", ["", "from __future__ import annotations\n"])
def test_a_class_that_only_an_annotation_imports_has_a_crd(write, first_line):
    models = "import opkit\n@opkit.resource('shops.v1.x.io')\nclass Shop(opkit.Object):\n    spec: dict[str, str]"
    write(handlers=first_line + LAZY_MODEL, models=models)
    (crd,) = load(["handlers.py"]).compile().definitions
    assert crd["metadata"]["name"] == "shops.x.io"


@pytest.mark.parametrize(
    ("models", "error"),
    [("1 / 0", "ZeroDivisionError"), ("import missing", "ModuleNotFoundError"), ("class Shop(", "SyntaxError")],
)
def test_a_module_that_only_an_annotation_imports_must_load(write, models, error):
    write(handlers=LAZY_MODEL, models=models)
    assert f"models.py:1: {error}" in str(failure(["handlers.py"]))
