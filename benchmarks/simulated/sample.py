"""Print the costs of a sample's run that changes nothing, as JSON. The arguments are its directory and the runs."""

import json
import sys
from pathlib import Path

from benchmarks.simulated.meter import measuring, recording_only_calls
from opkit.testing import FakeEventInjector

# Each sample's primary resource, and that of the workload that it waits for.
RESOURCES = {"webapp": ("webapps", "deployments"), "database": ("databases", "statefulsets")}

_WARM_UP_RUNS = 20


def costs_of_a_run(folder: Path, runs: int) -> dict[str, float]:
    """Converge the sample's example, and return the mean CPU seconds and requests of further runs."""
    primaries, workloads = RESOURCES[folder.name]
    with recording_only_calls(), FakeEventInjector(folder / "handlers.py") as op:
        op.apply(folder / "manifests" / f"{folder.name}.yaml")
        op.advance(1)
        (example,) = op.list(primaries)
        primary = (primaries, example.name)
        op.make_ready((workloads, example.name))
        op.settle()
        for _ in range(_WARM_UP_RUNS):
            op.trigger(primary)
        version = op.store.version
        earlier = len(op.calls("reconcile"))
        with measuring() as costs:
            for _ in range(runs):
                op.trigger(primary)
        assert [call.outcome for call in op.calls("reconcile")[earlier:]] == ["success"] * runs, "a run failed"
        assert op.store.version == version, "a run changed an object"
    return {"cpu": costs.cpu / runs, "requests": costs.requests / runs}


if __name__ == "__main__":
    print(json.dumps(costs_of_a_run(Path(sys.argv[1]), int(sys.argv[2]))))
