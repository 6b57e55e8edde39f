"""Record the public surface and the stored formats of this checkout, as the fixtures of a release."""

import argparse
import asyncio
import json
import shutil
import subprocess
import tempfile
from pathlib import Path

import redis

from tests.compat import (
    RELEASES,
    certificates,
    children,
    external,
    finalizers,
    kind_records,
    objects,
    ownership,
    projects,
    queues,
    recreated,
    references,
    retained,
    run_module,
    shared_cluster,
    state_file,
    surface,
)
from tests.e2e.prepare import RECIPES
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server
from tests.support import ROOT


def write_json(path, value):
    path.write_text(json.dumps(value, indent=1) + "\n")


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
    "surface.json": as_json(lambda: surface.snapshot(surface.python_api.read_documents(ROOT))),
    "state.jsonl": record_state_file,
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
    "certificates.json": as_json(certificates.record_certificates),
    **{f"leases-{mode}.json": as_json(objects.record_leases, mode) for mode in ("single", *objects.SHARDS)},
    "postgres.json": record_postgres,
    "redis.json": record_redis,
    "rbac-usage.json": record_rbac_usage,
    "generated": projects.record_projects,
}
SERVERS = {"postgres.json": RECIPES["postgresql"], "redis.json": RECIPES["redis-server"]}


def record(release, files):
    """Add these files to a release's folder, or none if one of them fails."""
    with tempfile.TemporaryDirectory() as folder:
        for file in files:
            with tempfile.TemporaryDirectory() as scratch:
                FORMATS[file](Path(folder, file), Path(scratch))
        release.mkdir(exist_ok=True)
        for path in sorted(Path(folder).iterdir()):
            print(shutil.move(path, release))


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.compat.record", description=__doc__)
    parser.add_argument("name", help="the abbreviated commit hash of the release")
    name = parser.parse_args().name
    if not name.isalnum():
        parser.error(f"{name!r} is not a commit hash; use the output of `git rev-parse --short HEAD`")
    missing = [file for file in FORMATS if not (RELEASES / name / file).exists()]
    if not missing:
        parser.error(f"{name} is already recorded, and the fixtures of a release must not change")
    if subprocess.run(["git", "diff", "--quiet", name, "--", "opkit"], cwd=ROOT).returncode:
        parser.error(f"opkit/ differs from {name}; record in a checkout that has the code of that release")
    for file, recipe in SERVERS.items():
        if file in missing and not (recipe.installed() or recipe.folder.exists()):
            parser.error(f"{recipe.name} is not prepared: run `python3 tests/e2e/prepare.py {recipe.name}`")
    record(RELEASES / name, missing)


if __name__ == "__main__":
    main()
