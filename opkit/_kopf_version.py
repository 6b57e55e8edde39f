"""Check the installed version of kopf without importing it. Its private names can change in any release."""

import functools
import importlib.metadata
import importlib.util

from opkit.errors import StartupError

VERSION = "1.45.2"
"""The release of kopf with which opkit is tested."""

REQUIREMENT = f"kopf=={VERSION}"
"""The requirement for that release, which setup.cfg repeats."""


@functools.cache
def installed() -> str | None:
    """Return the version in kopf's package metadata, or `None` if there is none."""
    try:
        return importlib.metadata.version("kopf")
    except importlib.metadata.PackageNotFoundError:
        return None


def require_supported() -> None:
    """Raise `StartupError` with the command that fixes it if kopf is missing or has an untested version."""
    version = installed()
    if _is_bundled() if version is None else version.partition("+")[0] == VERSION:
        return
    found = "kopf is not installed" if version is None else f"kopf {version} is installed"
    raise StartupError(f"{found}, but opkit needs {REQUIREMENT}; run: pip install '{REQUIREMENT}'")


def _is_bundled() -> bool:
    """Return whether the kopf package can be imported, as in a frozen application, which has no package metadata."""
    spec = importlib.util.find_spec("kopf")
    return spec is not None and spec.origin is not None and spec.submodule_search_locations is not None
