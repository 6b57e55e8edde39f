"""Run the manual's script that migrates stored objects."""

import os
import shutil
import subprocess

from tests.e2e.requirements import missing
from tests.support import ROOT


def migrate_objects(site, group, *, after_read=":"):
    """Migrate a group's shops to v1, and return the errors. The shell command `after_read` precedes each patch."""
    if shutil.which("jq") is None:
        missing("jq is not installed")
    section = (ROOT / "docs/reference/manifests.md").read_text().partition("### Migrating stored objects")[2]
    script = section.partition("```sh\n")[2].partition("```")[0]
    script = script.replace("example.com", group).replace("; do\n", f"; do\n{after_read}\n")
    environment = os.environ | {"KUBECONFIG": str(site.server.kubeconfig)}
    return subprocess.run(["sh", "-c", script], env=environment, capture_output=True, text=True, timeout=120).stderr
