"""Test the operator's web UI in a real browser."""

import os
import shutil
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe

from tests.e2e.requirements import unpacked

# Chromium's libraries depend on fonts, so these are either installed or unpacked with it.
FONTS = """<?xml version="1.0"?>
<!DOCTYPE fontconfig SYSTEM "urn:fontconfig:fonts.dtd">
<fontconfig>
  <dir>/usr/share/fonts</dir>
  <dir>{package}/usr/share/fonts</dir>
  <cachedir>{folder}/fonts</cachedir>
  <alias><family>monospace</family><prefer><family>DejaVu Sans Mono</family></prefer></alias>
  <alias><family>sans-serif</family><prefer><family>DejaVu Sans</family></prefer></alias>
  <alias><family>system-ui</family><prefer><family>DejaVu Sans</family></prefer></alias>
</fontconfig>
"""


def chromium(folder):
    """Return Chromium's path and environment variables. `folder` holds its configuration and caches."""
    if found := shutil.which("chromium"):
        return found, {}
    package = unpacked("chromium")
    libraries = {str(path.parent) for path in package.rglob("*.so*")}
    settings = folder / "fonts.conf"
    settings.write_text(FONTS.format(package=package, folder=folder))
    environment = {"LD_LIBRARY_PATH": ":".join(sorted(libraries)), "FONTCONFIG_FILE": str(settings)}
    return str(package / "usr/lib/chromium/chromium"), environment


def shoot(page, name):
    """Save a full-page screenshot if `OPKIT_SCREENSHOTS` names a folder."""
    if folder := os.environ.get("OPKIT_SCREENSHOTS"):
        page.screenshot(path=Path(folder) / f"{name}.png", full_page=True)


def barriers(page):
    """Return the accessibility violations that axe finds, as elements by rule."""
    # axe is injected through the debugger, which the Content-Security-Policy does not restrict.
    results = Axe().run(page)
    return {
        f"{found['id']}: {found['help']}": [element["html"] for element in found["nodes"]]
        for found in results.response["violations"]
    }
