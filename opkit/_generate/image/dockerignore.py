"""Generate the .dockerignore that keeps credentials out of an image, and report those that a project's lets in."""

import base64
import contextlib
import enum
import os
import re
from collections.abc import Iterator
from pathlib import Path

from opkit._files import reader
from opkit._generate.image.ignore_rules import NAME, IgnoreRules, ignore_file, pattern_for
from opkit._generate.image.requirements import read_optional
from opkit._registry.plan.printing import short_path
from opkit.errors import OpkitError

_HEADER = "# Created by opkit generate. You can edit this file; --force updates it, and keeps your lines.\n"

# A pattern also matches directories, so a package of that name needs an exception.
_CREDENTIAL_NAMES = """\
# Kubeconfigs
**/kubeconfig
!**/kubeconfig/**/*.py
**/kubeconfig.conf
**/kubeconfig.json
**/kubeconfig.yaml
**/kubeconfig.yml
**/*.kubeconfig
**/*-kubeconfig
**/*-kubeconfig.yaml
**/admin.conf
**/super-admin.conf
**/.kube
# Private keys
**/*.key
**/*key.pem
**/private.pem
**/*.p12
**/*.pfx
**/*.ppk
**/id_dsa
**/id_ecdsa
**/id_ed25519
**/id_rsa
**/.ssh
# Environment files
**/*.env
**/.env.*
!**/.env*.example
!**/.env*.j2
!**/.env*.jinja
!**/.env*.template
!**/.env*.tmpl
!**/.env*.tpl
**/.envrc
"""

_LOCAL_FILES = """\
# Local files
.*
**/__pycache__
**/.venv
**/venv
"""

_BY_CONTENT = "# Recognized by their content\n"
_KEEP = "# To keep an omitted file in the image, add !PATH below.\n"

_TEMPLATE = _CREDENTIAL_NAMES + _LOCAL_FILES + _KEEP

_BY_NAME = IgnoreRules(_CREDENTIAL_NAMES)


_MAX_BYTES = 2**20

# An operator or its build fails without these, and they may quote a key as an example.
_SOURCE_SUFFIXES = (".py", ".pyi", ".md", ".rst")

# The line break may be escaped, as in a cloud provider's JSON file.
_PRIVATE_KEY = re.compile(r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----(\s|\\[rn])+[\w+/]|^PuTTY-User-Key-File-")
# The start of a PEM file in base64, as in a Secret.
_ENCODED_PEM = re.compile(r"LS0tLS1CRUdJTi[A-Za-z0-9+/]{50}")
_PUBLIC_PEM = re.compile(r"-----BEGIN (CERTIFICATE|[A-Z ]*PUBLIC KEY(?: BLOCK)?)-----[^-]*-----END \1-----")

_CLUSTERS = re.compile(r"""\bclusters["']?\s*:|\bkind["']?\s*:\s*["']?Config\b""")
_PLACEHOLDER = re.compile(r"""(server|token|-data|password)["']?: *["']?(https://)?[{$%<]""")
_LITERAL_CREDENTIAL = re.compile(r"""(token|key-data|password|secret)["']?: *["']?[\w|>]""")


def previous_text(context: Path, subdirectory: str, target: Path) -> str:
    """
    Return the text whose lines a new .dockerignore in `target` must keep. Raises `OpkitError`.

    That includes the lines of the handlers' `subdirectory`, which may have been the build context so far.
    """
    text = _read(target / NAME if (target / NAME).exists() else ignore_file(context))
    if not subdirectory:
        return text
    moved = _moved_patterns(_read(ignore_file(context / subdirectory)), pattern_for(subdirectory))
    return "".join(f"{line}\n" for line in moved if line not in text.splitlines()) + text


def _moved_patterns(text: str, subdirectory: str) -> Iterator[str]:
    """Yield the patterns of a subdirectory's .dockerignore for the directory above, except those that it also gets."""
    for line in map(str.strip, text.splitlines()):
        is_inherited = "**/" in line and line in _TEMPLATE.splitlines()
        if line and not line.startswith("#") and not is_inherited:
            yield f"{'!' if line.startswith('!') else ''}{subdirectory}/{line.removeprefix('!').lstrip(' /')}"


def _read(file: Path) -> str:
    try:
        return reader.read_text(file)
    except FileNotFoundError:
        return ""
    except (OSError, reader.FileError) as error:
        raise OpkitError(f"cannot keep the exclusions of {short_path(str(file))}: {error}") from error


def generated(context: Path, previous: str, wheel: str | None) -> str:
    """
    Return the .dockerignore for a build context, with a line for each file that its name would misclassify.

    The last match decides, so the lines of the `previous` text keep their order, and follow the missing patterns.
    """
    text = _with_template(previous)
    text = _with_corrections(text, [f"!{pattern_for(path)}" for path in _lookalikes(context, text)])
    text = _with_corrections(text, [pattern_for(path) for path in _exposed(context, text)])
    # An exception for a whole directory overrides those corrections.
    text += "".join(f"{pattern_for(path)}\n" for path in _exposed(context, text))
    if wheel and IgnoreRules(text).excludes(wheel):
        text += f"!{wheel}\n"
    return _HEADER + text


def _with_template(previous: str) -> str:
    """Return a .dockerignore without its header, and with the generated patterns that it lacks."""
    text = _with_current_comments(previous)
    if _KEEP not in text:
        # In the format without that line, the only generated patterns are those for local files.
        return _TEMPLATE + text.removeprefix(_LOCAL_FILES.partition("\n")[2])
    present = text.splitlines(keepends=True)
    patterns = (line for line in _TEMPLATE.splitlines(keepends=True) if not line.startswith(("#", "!")))
    return "".join(line for line in patterns if line not in present) + text


def _with_current_comments(text: str) -> str:
    lines = (line for line in text.splitlines() if not line.startswith("# Created by opkit generate."))
    return "".join(_KEEP if line.startswith(_KEEP.strip()) else f"{line}\n" for line in lines)


def _with_corrections(text: str, patterns: list[str]) -> str:
    """Return a .dockerignore with these patterns after those for the names of credentials."""
    if not patterns:
        return text
    following = _LOCAL_FILES if _LOCAL_FILES in text else _KEEP
    lines = ["" if _BY_CONTENT in text else _BY_CONTENT, *(f"{pattern}\n" for pattern in patterns)]
    return text.replace(following, "".join(lines) + following, 1)


def omission_notes(context: Path, text: str) -> list[str]:
    """Return a line for each credential that a new .dockerignore with this text omits, unlike the present one."""
    rules = IgnoreRules(text)
    return [
        f"the image now omits {path}, which may hold credentials; if the operator needs it, mount it from a Secret, "
        f"or add the line !{pattern_for(path)} to the end of .dockerignore"
        for path in _files(context, IgnoreRules.of(context))
        if rules.excludes(path) and _is_credential(context, path)
    ]


def exposure_notes(context: Path) -> Iterator[str]:
    """Yield a line for each credential that an image build receives, unless an exception names that file."""
    for pattern in map(pattern_for, _exposed(context, read_optional(ignore_file(context)))):
        yield (
            f"{pattern} may hold credentials, and can get into the image; add the line {pattern} to the end of "
            f"{short_path(str(ignore_file(context)))}, or !{pattern} if the operator needs it"
        )


def subdirectory_notes(context: Path, subdirectory: str) -> Iterator[str]:
    """Yield a line if the image gets files that the .dockerignore of the handlers' subdirectory excludes."""
    file = ignore_file(context / subdirectory)
    if not subdirectory or not file.is_file():
        return
    rules = IgnoreRules("\n".join(_moved_patterns(read_optional(file), pattern_for(subdirectory))))
    if paths := list(filter(rules.excludes, _files(context, IgnoreRules.of(context)))):
        yield (
            f"{short_path(str(file))} does not apply in this build context, so the image gets files such as "
            f"{pattern_for(paths[-1])}; move its lines to the end of {short_path(str(ignore_file(context)))}, with the "
            f"prefix {subdirectory}/"
        )


def lookalike_notes(context: Path) -> Iterator[str]:
    """Yield a line for each harmless file that the generated patterns omit, because it was added after them."""
    for pattern in map(pattern_for, _lookalikes(context, read_optional(ignore_file(context)))):
        yield (
            f"the image may omit {pattern} only because of its path; add the line !{pattern} to the end of "
            f"{short_path(str(ignore_file(context)))}, or {pattern} if the operator does not need it"
        )


def _exposed(context: Path, text: str) -> Iterator[str]:
    """Yield the credentials that a .dockerignore includes, unless one of the user's exceptions names the file."""
    users_lines = [line.strip() for line in _with_current_comments(text).rpartition(_KEEP)[2].splitlines()]
    for path in _files(context, IgnoreRules(text)):
        if f"!{pattern_for(path)}" not in users_lines and _is_credential(context, path):
            yield path


def _lookalikes(context: Path, text: str) -> Iterator[str]:
    """Yield the harmless files that a .dockerignore omits only through the generated patterns for credentials."""
    if _CREDENTIAL_NAMES not in text:
        return
    for path in filter(_is_omitted_by_name, _files(context, IgnoreRules(text.replace(_CREDENTIAL_NAMES, "", 1)))):
        if f"!{pattern_for(path)}" not in text.splitlines() and not _is_credential(context, path):
            yield path


def _is_omitted_by_name(path: str) -> bool:
    # Buildah enters an excluded directory only for an exception that names it.
    return _BY_NAME.excludes(path) or _BY_NAME.excludes(os.path.dirname(path))


def _is_credential(context: Path, path: str) -> bool:
    """Return whether a file's content shows a credential or, if it shows nothing, its name suggests one."""
    file = context / path
    content = _classify(file)
    if content is not _Content.UNKNOWN:
        return content is _Content.CREDENTIAL
    # The name of a package says nothing about its data files.
    packages = (parent for parent in Path(path).parents if os.path.isfile(context / parent / "__init__.py"))
    return _BY_NAME.excludes(Path(path).relative_to(next(packages, "")).as_posix())


def _files(context: Path, rules: IgnoreRules) -> Iterator[str]:
    """Yield the project's own files that the rules include, in a stable order."""
    for directory, subdirectories, names in os.walk(context):
        parent = Path(directory).relative_to(context)
        if parent.parts and (
            parent.name == ".git" or "pyvenv.cfg" in names or rules.excludes_all_in(parent.as_posix())
        ):
            subdirectories.clear()
            continue
        subdirectories.sort()
        paths = ((parent / name).as_posix() for name in sorted(names))
        yield from (path for path in paths if not rules.excludes(path))


class _Content(enum.Enum):
    """Describe what a file's content shows."""

    CREDENTIAL = enum.auto()
    HARMLESS = enum.auto()
    UNKNOWN = enum.auto()


def _classify(file: Path) -> _Content:
    """Return what a file contains. A large, binary or unreadable file is unknown."""
    if file.suffix in _SOURCE_SUFFIXES:
        return _Content.HARMLESS
    with contextlib.suppress(OSError, reader.FileError):
        # An image gets a symbolic link, and not its target.
        if file.is_file() and not file.is_symlink() and file.stat().st_size <= _MAX_BYTES:
            return _classify_text_file(file)
    return _Content.UNKNOWN


def _classify_text_file(file: Path) -> _Content:
    text = reader.read_text(file)
    decoded = [base64.b64decode(start).decode("latin-1") for start in _ENCODED_PEM.findall(text)]
    if any(map(_PRIVATE_KEY.search, (text, *decoded))):
        return _Content.CREDENTIAL
    if _CLUSTERS.search(text):
        if _PLACEHOLDER.search(text) and not _LITERAL_CREDENTIAL.search(text):
            return _Content.HARMLESS
        if any(map(_is_kubeconfig, reader.read_documents(file, allow_duplicate_keys=True))):
            return _Content.CREDENTIAL
    rest, blocks = _PUBLIC_PEM.subn("", text)
    return _Content.HARMLESS if blocks and not rest.strip() else _Content.UNKNOWN


def _is_kubeconfig(document: object) -> bool:
    if not isinstance(document, dict):
        return False
    is_declared = document.get("kind") == "Config" and document.get("apiVersion", "v1") == "v1"
    sections = document.keys() & {"clusters", "contexts", "users"}
    return bool(sections) if is_declared else len(sections) == 3
