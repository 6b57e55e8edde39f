"""Locate the programs of other clients. Each runs unmodified, in its own process."""

from pathlib import Path

from tests.e2e.requirements import cached, unpacked

FOLDER = Path(__file__).parent
KOPF = FOLDER / "kopf_handlers.py"


def go_clients():
    """Return the program that contains kubectl, helm, client-go and controller-runtime."""
    return cached("go") / "clients"


def java_clients():
    """Return the command that runs the Java clients from source."""
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{cached('java')}/*", str(FOLDER / "java/Clients.java")]


def old_kubectl():
    """Return Debian's kubectl, which is 1.20 in Debian 12."""
    return unpacked("kubectl-debian") / "usr/bin/kubectl"
