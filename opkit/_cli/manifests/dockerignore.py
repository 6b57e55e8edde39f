"""Generate the .dockerignore that keeps credentials out of an image, and report those that a project's lets in."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from opkit._cli.manifests.credentials import Content, classify
from opkit._cli.manifests.ignore_rules import IgnoreRules, ignore_file, pattern_for
from opkit._cli.manifests.requirements import read_optional
from opkit._registry.plan.printing import short_path

_HEADER = "# Created by opkit generate. You can edit this file; only --force overwrites it.\n"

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

_KEEP = "# To keep an omitted file in the image, add !PATH below. --force preserves these lines for credentials.\n"

_BY_NAME = IgnoreRules(_CREDENTIAL_NAMES)


def generated(context: Path) -> str:
    """Return the .dockerignore for a build context, with a line for each file that its name would misclassify."""
    exceptions = _users_exceptions(context)
    corrections = []
    kept = []
    for path in _files(context, IgnoreRules(_LOCAL_FILES + "\n".join(exceptions))):
        pattern = pattern_for(path)
        if not _is_credential(context, path):
            if _is_omitted_by_name(path):
                corrections.append(f"!{pattern}\n")
        elif f"!{pattern}" in exceptions:
            kept.append(f"!{pattern}")
        elif not _BY_NAME.excludes(path):
            corrections.append(f"{pattern}\n")
    # A file may exist only where the image is built.
    preserved = [f"{line}\n" for line in exceptions if line in kept or _BY_NAME.excludes(line[1:])]
    heading = "# Recognized by their content\n" if corrections else ""
    return "".join([_HEADER, _CREDENTIAL_NAMES, heading, *corrections, _LOCAL_FILES, _KEEP, *preserved])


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
    exceptions = _users_exceptions(context)
    for path in _files(context, IgnoreRules.of(context)):
        pattern = pattern_for(path)
        if f"!{pattern}" not in exceptions and _is_credential(context, path):
            yield (
                f"{pattern} may hold credentials, and can get into the image; add the line {pattern} to the end of "
                f"{short_path(str(ignore_file(context)))}, or !{pattern} if the operator needs it"
            )


def lookalike_notes(context: Path) -> Iterator[str]:
    """Yield a line for each harmless file that the generated patterns omit, because it was added after them."""
    text = read_optional(ignore_file(context))
    if _CREDENTIAL_NAMES not in text:
        return
    for path in filter(_is_omitted_by_name, _files(context, IgnoreRules(text.replace(_CREDENTIAL_NAMES, "")))):
        pattern = pattern_for(path)
        if f"!{pattern}" not in text.splitlines() and not _is_credential(context, path):
            yield (
                f"the image may omit {pattern} only because of its path; add the line !{pattern} to the end of "
                f"{short_path(str(ignore_file(context)))}, or {pattern} if the operator does not need it"
            )


def _is_omitted_by_name(path: str) -> bool:
    # Buildah enters an excluded directory only for an exception that names it.
    return _BY_NAME.excludes(path) or _BY_NAME.excludes(os.path.dirname(path))


def _users_exceptions(context: Path) -> list[str]:
    """Return the `!` lines of a project's .dockerignore, except the generated ones."""
    text = read_optional(ignore_file(context)).rpartition(_KEEP)[2]
    return [line.strip() for line in text.splitlines() if line.startswith("!")]


def _is_credential(context: Path, path: str) -> bool:
    """Return whether a file's content shows a credential or, if it shows nothing, its name suggests one."""
    file = context / path
    content = classify(file)
    if content is not Content.UNKNOWN:
        return content is Content.CREDENTIAL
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
