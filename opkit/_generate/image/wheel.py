"""
Pack the installed opkit into a wheel.

The wheel is made from the imported package and its installed metadata, so building it needs no network, build backend
or source checkout.
"""

import base64
import csv
import hashlib
import importlib.metadata
import io
import zipfile
from collections.abc import Iterator
from pathlib import Path

DISTRIBUTION = "opkit-k8s"

_PACKAGE = Path(__file__).parents[2]
_WHEEL = "Wheel-Version: 1.0\nGenerator: opkit\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def wheel_name() -> str:
    return f"{_stem()}-py3-none-any.whl"


def build_wheel() -> bytes:
    """Return a wheel of the installed opkit. The same installed files always give the same bytes."""
    info = f"{_stem()}.dist-info"
    files = {path.relative_to(_PACKAGE.parent).as_posix(): path.read_bytes() for path in _files(_PACKAGE)}
    files |= {f"{info}/{name}": text.encode() for name, text in _metadata().items()}
    files[f"{info}/RECORD"] = _record(files, f"{info}/RECORD")
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)  # with a fixed date
            entry.external_attr = 0o100644 << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()


def _stem() -> str:
    return f"{DISTRIBUTION.replace('-', '_')}-{importlib.metadata.version(DISTRIBUTION)}"


def _files(folder: Path) -> Iterator[Path]:
    """Yield the files of a package, except `__pycache__` and hidden files other than `.gitignore`."""
    for path in sorted(folder.iterdir()):
        # The project template has a .gitignore.
        if path.name == "__pycache__" or (path.name.startswith(".") and path.name != ".gitignore"):
            continue
        if path.is_dir():
            yield from _files(path)
        elif path.is_file():
            yield path


def _metadata() -> dict[str, str]:
    # A checkout on the module path has an .egg-info, which may lack the requirements. A .dist-info is complete.
    found = list(importlib.metadata.distributions(name=DISTRIBUTION))
    installed = next((one for one in found if one.read_text("METADATA")), found[0])
    text = installed.read_text("METADATA") or installed.read_text("PKG-INFO") or ""
    if "Requires-Dist" not in installed.metadata:
        headers, _, description = text.partition("\n\n")
        requirements = (f"Requires-Dist: {one}" for one in installed.requires or ())
        text = "\n".join([headers.rstrip("\n"), *requirements, "", description])
    copied = {name: installed.read_text(name) for name in ("entry_points.txt", "licenses/LICENSE", "LICENSE")}
    return {"METADATA": text, "WHEEL": _WHEEL, **{name: text for name, text in copied.items() if text is not None}}


def _record(files: dict[str, bytes], own_name: str) -> bytes:
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        writer.writerow([name, f"sha256={digest}", len(content)])
    writer.writerow([own_name, "", ""])
    return text.getvalue().encode()
