"""
Run the manual's script that migrates stored objects.

The script avoids `kubectl replace`, which leaves the old `managedFields` entries. That also copies the resource version
into the last applied configuration, which breaks a later `kubectl apply`.
"""

import os
import re
import shutil
import subprocess

from tests.e2e.requirements import missing
from tests.support import ROOT


def migrate_objects(site, group, *, after_read=":"):
    """Migrate a group's shops to v1, and return the errors. The shell command `after_read` precedes each change."""
    if shutil.which("jq") is None:
        missing("jq is not installed")
    section = (ROOT / "docs/reference/manifests.md").read_text().partition("### Migrating stored objects")[2]
    script = section.partition("```sh\n")[2].partition("```")[0]
    script = script.replace("example.com", group)
    script = re.sub(r"while read .*; do\n", lambda loop: f"{loop[0]}{after_read}\n", script)
    environment = os.environ | {"KUBECONFIG": str(site.server.kubeconfig)}
    done = subprocess.run(["sh", "-c", script], env=environment, capture_output=True, text=True, timeout=300)
    return "".join(line for line in done.stderr.splitlines(keepends=True) if " is deprecated" not in line)
