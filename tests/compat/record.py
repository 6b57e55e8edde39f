"""Record the public surface and the stored formats of this checkout, as the fixtures of a release."""

import argparse
import asyncio
import json
import shutil
import tempfile
from pathlib import Path

import redis

from tests.compat import RELEASES, certificates, children, finalizers, objects, queues, run_module, state_file, surface
from tests.e2e.prepare import RECIPES
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server
from tests.support import ROOT


def record(folder, scratch):
    def write(name, value):
        (folder / name).write_text(json.dumps(value, indent=1) + "\n")

    write("surface.json", surface.snapshot(surface.python_api.read_documents(ROOT)))
    write("state-objects.json", state_file.record_state(folder / "state.jsonl"))
    write("children.json", objects.record_children())
    write("synced.json", children.record_synced())
    write("selected.json", finalizers.record_selected())
    write("cleanups.json", finalizers.record_cleanups())
    write("certificates.json", certificates.record_certificates())
    for mode in ("single", *objects.SHARDS):
        write(f"leases-{mode}.json", objects.record_leases(mode))

    with postgres_server() as server:
        write("postgres.json", asyncio.run(queues.fill(server.url())))
        (folder / "postgres.sql").write_text(server.dump("opkit"))
    with redis_server(scratch) as server, redis.Redis.from_url(server.url, decode_responses=True) as client:
        write("redis.json", asyncio.run(queues.fill(server.url)) | {"commands": queues.dump_redis(client)})

    run_module("opkit", "init", "shop-operator", cwd=scratch)
    project, usage = scratch / "shop-operator", folder / "rbac-usage.json"
    unused = shutil.ignore_patterns(".*", "_*", "*.md", "*.toml", "Dockerfile", "kustom*", "monitoring*")
    shutil.copytree(project, folder / "project", ignore=unused)
    run_module("pytest", "--opkit-rbac", usage, cwd=project)
    (folder / "rbac-observed.yaml").write_text(
        run_module("opkit", "generate", "rbac", "--observed", usage, cwd=project)
    )


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.compat.record", description=__doc__)
    parser.add_argument("name", help="the abbreviated commit hash of the release")
    name = parser.parse_args().name
    if not name.isalnum():
        parser.error(f"{name!r} is not a commit hash; use the output of `git rev-parse --short HEAD`")
    if (RELEASES / name).exists():
        parser.error(f"{name} is already recorded, and the fixtures of a release must not change")
    for recipe in (RECIPES["postgresql"], RECIPES["redis-server"]):
        if not (recipe.installed() or recipe.folder.exists()):
            parser.error(f"{recipe.name} is not prepared: run `python3 tests/e2e/prepare.py {recipe.name}`")
    with tempfile.TemporaryDirectory() as scratch:
        (folder := Path(scratch, "release")).mkdir()
        record(folder, Path(scratch))
        print(shutil.move(folder, RELEASES / name))


if __name__ == "__main__":
    main()
