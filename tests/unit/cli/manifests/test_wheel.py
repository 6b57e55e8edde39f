"""Check the wheel that opkit packs of itself. The slower tiers install it."""

import base64
import csv
import hashlib
import importlib.metadata
import io
import zipfile

from opkit._generate.image.wheel import build_wheel


def unpacked():
    with zipfile.ZipFile(io.BytesIO(build_wheel())) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def info(files, name):
    return next(content.decode() for path, content in files.items() if path.endswith(f".dist-info/{name}"))


def test_wheel_has_the_package_data_and_a_correct_record():
    files = unpacked()
    assert {
        "opkit/py.typed",
        "opkit/_generate/scaffold/common/.gitignore",
        "opkit/_endpoints/dashboard/page.html",
    } <= set(files)
    assert not [name for name in files if "__pycache__" in name]
    assert "opkit = opkit._cli:main" in info(files, "entry_points.txt")
    record = list(csv.reader(info(files, "RECORD").splitlines()))
    assert [row[0] for row in record] == list(files)
    for name, digest, size in record[:-1]:
        assert base64.urlsafe_b64decode(digest.removeprefix("sha256=") + "=") == hashlib.sha256(files[name]).digest()
        assert int(size) == len(files[name])


def test_the_requirements_of_an_egg_info_are_kept(tmp_path, monkeypatch):
    (tmp_path / "PKG-INFO").write_text("Metadata-Version: 2.1\nName: opkit-k8s\nVersion: 1\n\nText\n")
    (tmp_path / "requires.txt").write_text("kopf\n\n[models]\npydantic\n")
    monkeypatch.setattr(
        "importlib.metadata.distributions", lambda name: [importlib.metadata.PathDistribution(tmp_path)]
    )
    expected = 'Version: 1\nRequires-Dist: kopf\nRequires-Dist: pydantic; extra == "models"\n\nText\n'
    assert info(unpacked(), "METADATA").endswith(expected)
