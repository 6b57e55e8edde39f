"""Record the data that this checkout stores, and keep what differs from the newest fixtures."""

import argparse
import asyncio
import shutil
import subprocess
import tempfile
from pathlib import Path

import redis

import opkit
from tests.compat import (
    RELEASES,
    certificates,
    children,
    external,
    finalizers,
    health,
    kind_records,
    objects,
    ownership,
    projects,
    queues,
    read_json,
    readiness,
    recreated,
    references,
    releases_with,
    retained,
    run_module,
    shared_cluster,
    state_file,
)
from tests.compat.json_files import write_json
from tests.e2e.prepare import RECIPES
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server
from tests.support import ROOT


def as_json(produce, *arguments):
    return lambda path, scratch: write_json(path, produce(*arguments))


def record_state_file(path, scratch):
    write_json(path.with_name("state-objects.json"), state_file.record_state(path))


def record_postgres(path, scratch):
    with postgres_server() as server:
        write_json(path, asyncio.run(queues.fill(server.url())))
        path.with_suffix(".sql").write_text(server.dump("opkit"))


def record_redis(path, scratch):
    with redis_server(scratch) as server, redis.Redis.from_url(server.url, decode_responses=True) as client:
        write_json(path, asyncio.run(queues.fill(server.url)) | {"commands": queues.dump_redis(client)})


def record_rbac_usage(path, scratch):
    run_module("opkit", "init", "shop-operator", cwd=scratch)
    project = scratch / "shop-operator"
    unused = shutil.ignore_patterns(".*", "_*", "*.md", "Dockerfile", "kustom*", "monitoring*")
    shutil.copytree(project, path.with_name("project"), ignore=unused)
    run_module("pytest", "--opkit-rbac", path, cwd=project)
    observed = run_module("opkit", "generate", "rbac", "--observed", path, cwd=project)
    path.with_name("rbac-observed.yaml").write_text(observed)


# Each function takes the path to write, and an empty directory. It may write further files beside that path.
FORMATS = {
    "children.json": as_json(objects.record_children),
    "synced.json": as_json(children.record_synced),
    "ownership.json": as_json(ownership.record_ownership),
    "retained.json": as_json(retained.record_retained),
    "recreated.json": as_json(recreated.record_recreated),
    "kind-records.json": as_json(kind_records.record_kinds),
    "external.json": as_json(external.record_external),
    "protected.json": as_json(references.record_protected),
    "shared-cluster.json": as_json(shared_cluster.record_shared_cluster),
    "selected.json": as_json(finalizers.record_selected),
    "cleanups.json": as_json(finalizers.record_cleanups),
    "stalled.json": as_json(health.record_stalled),
    "lease-readiness.json": as_json(readiness.record_readiness),
    **{f"leases-{mode}.json": as_json(objects.record_leases, mode) for mode in ("single", *objects.SHARDS)},
    "generated": projects.record_projects,
}
# These change without a change of their format: they have keys, dates, or the rules of the project's template.
ON_REQUEST = {
    "state.jsonl": record_state_file,
    "certificates.json": as_json(certificates.record_certificates),
    "postgres.json": record_postgres,
    "redis.json": record_redis,
    "rbac-usage.json": record_rbac_usage,
}
SERVERS = {"postgres.json": RECIPES["postgresql"], "redis.json": RECIPES["redis-server"]}


def is_copy(path):
    """Return whether a JSON file has the same data as the newest fixture of its name."""
    releases = releases_with(path.name)
    return bool(releases) and path.suffix == ".json" and read_json(releases[-1] / path.name) == read_json(path)


def record(release, files):
    """Add those of these files that are new to a release's folder, or none if one of them fails."""
    with tempfile.TemporaryDirectory() as folder:
        for file in files:
            with tempfile.TemporaryDirectory() as scratch:
                (FORMATS | ON_REQUEST)[file](Path(folder, file), Path(scratch))
        for path in sorted(Path(folder).iterdir()):
            if not (path.name in FORMATS and is_copy(path)):
                release.mkdir(exist_ok=True)
                print("added", shutil.move(path, release))


def remove_superseded_projects():
    """Keep only the oldest and the newest generated projects."""
    for release in releases_with("generated")[1:-1]:
        shutil.rmtree(release / "generated")
        print("removed", release / "generated")


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.compat.record", description=__doc__)
    parser.add_argument("--changed", nargs="+", default=[], choices=ON_REQUEST, help="also record these files")
    changed = parser.parse_args().changed
    release = RELEASES / opkit.__version__
    if subprocess.run(["git", "diff", "--quiet", "HEAD", "--", "opkit"], cwd=ROOT).returncode:
        parser.error("opkit/ has uncommitted changes; record the code of the release")
    if release.exists():
        parser.error(f"{release.name} is already recorded, and the fixtures of a release must not change")
    for file, recipe in SERVERS.items():
        if file in changed and not (recipe.installed() or recipe.folder.exists()):
            parser.error(f"{recipe.name} is not prepared: run `python3 tests/e2e/prepare.py {recipe.name}`")
    record(release, [*FORMATS, *dict.fromkeys(changed)])
    remove_superseded_projects()


if __name__ == "__main__":
    main()
