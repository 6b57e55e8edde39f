"""Test that `opkit generate` neither replaces nor deletes a user's files."""

import zipfile

import pytest

from opkit._generate.image.wheel import wheel_name
from tests.unit.cli.test_generate import HANDLERS, TYPED, files

CRD = "config/crds/shops.example.com.yaml"


@pytest.fixture
def generate(write, opkit_command):
    write(handlers=TYPED)
    return lambda *words: opkit_command("generate", "--out", "config", *words)


@pytest.mark.rule("21.3")
@pytest.mark.parametrize("name", ["config/kustomization.yaml", "config/rbac.yaml", "config/monitoring.yaml", CRD])
@pytest.mark.full(keep=2)
def test_a_users_manifest_is_replaced_only_by_force(generate, write, folder, name):
    write({name: "mine: true"})
    result = generate("--allow-breaking")
    assert result.exit_code == 1 and f"opkit did not generate {name}" in result.output
    assert (files(folder), (folder / name).read_text()) == ([name, "handlers.py"], "mine: true")
    assert generate("--allow-breaking", "--force").exit_code == generate().exit_code == 0
    assert "mine" not in (folder / name).read_text()


def test_a_crd_that_the_handlers_still_use_outlives_its_class(generate, write, folder):
    generate()
    before = (folder / CRD).read_text()
    write(plain=HANDLERS.replace("webapps", "shops"))
    assert generate("plain.py", "--allow-breaking").exit_code == 0
    assert (folder / CRD).read_text() == before.partition("\n")[2]
    assert generate("plain.py", "--check").exit_code == 0


def test_a_copy_of_a_generated_crd_and_a_link_to_one_are_kept(generate, write, folder):
    generate()
    text = (folder / CRD).read_text()
    write({"config/crds/variant.yaml": text, "other.yaml": text.replace("shops", "others")})
    (folder / "config/crds/others.example.com.yaml").symlink_to(folder / "other.yaml")
    before = files(folder)
    assert (generate("--allow-breaking").exit_code, files(folder)) == (0, before)


@pytest.mark.parametrize("part", ["all", "dockerfile"])
def test_a_given_wheel_does_not_replace_another_file(generate, write, folder, part):
    with zipfile.ZipFile(folder / wheel_name(), "w") as wheel:
        wheel.writestr("opkit/__init__.py", "")
    write({f"_vendor/{wheel_name()}": "mine"})
    before = files(folder)
    assert generate(part, "--opkit-source", wheel_name()).exit_code == 1
    assert (files(folder), (folder / "_vendor" / wheel_name()).read_text()) == (before, "mine")
