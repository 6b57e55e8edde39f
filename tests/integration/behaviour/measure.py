"""
Record kube-apiserver's responses to the cases in `cases/` and the objects in `projects/`.

Usage: `python -m tests.integration.behaviour.measure [TOPIC...]`, with version 1.37 in KUBEBUILDER_ASSETS.
Run it after adding cases, or to make the simulated server follow a newer version.
"""

import io
import sys

import yaml

from opkit.testing import KubeServer
from tests.support.client import Api

from .verdicts import FOLDER, PROJECTS, Bench, Projects, load, schemas_of

WIDTH = 118


class Dumper(yaml.SafeDumper):
    """Write short collections in flow style."""

    def represent_mapping(self, tag, mapping, flow_style=None):
        return super().represent_mapping(tag, mapping, flow_style=len(str(mapping)) < WIDTH - 24)

    def represent_sequence(self, tag, sequence, flow_style=None):
        return super().represent_sequence(tag, sequence, flow_style=len(str(sequence)) < WIDTH - 24)

    def ignore_aliases(self, data):
        return True


def render(cases):
    """Render cases as YAML, with each key and each object on its own line."""
    stream = io.StringIO()
    dumper = Dumper(stream, width=WIDTH, allow_unicode=True, sort_keys=False)
    node = dumper.represent_data(cases)
    node.flow_style = False
    for case in node.value:
        case.flow_style = False
        for key, value in case.value:
            if key.value in ("objects", "updates"):
                value.flow_style = False
    dumper.open()
    dumper.serialize(node)
    dumper.close()
    return stream.getvalue()


def measure(bench, topic, cases):
    """Record the server's responses in the cases."""
    changes = [case for case in cases if "before" in case]
    for case, (read, answers) in zip(changes, bench.judge_changes(changes) if changes else (), strict=True):
        case["read"] = read
        case["updates"] = [
            {"given": item["given"], **answer} for item, answer in zip(case["updates"], answers, strict=True)
        ]
    for number, case in enumerate(cases):
        if "before" in case:
            continue
        refused = bench.judge_schema(case["schema"]) if "schema" in case else bench.judge_definition(case["definition"])
        record_rejection(case, refused)
        for item in case.get("objects", ()) if refused is None else ():
            item.pop("stored", None)
            record_rejection(item, None)
            item |= bench.judge_object(topic, number, item["given"])
        if "updates" in case:
            answers = bench.judge_updates(case["definition"], [item["given"] for item in case["updates"]])
            for item, refused in zip(case["updates"], answers, strict=True):
                record_rejection(item, refused)


def record_rejection(case, refused):
    case.pop("refused", None)
    if refused is not None:
        case["refused"] = refused


def measure_projects(api):
    """Record the server's responses for the objects in `projects/`, leaving their schemas unchanged."""
    names = sorted(path.stem for path in PROJECTS.glob("*.yaml"))
    loaded = {name: load(name, PROJECTS) for name in names}
    projects = Projects(api, loaded)
    for name, project in loaded.items():
        objects = [
            {"given": item["given"], **projects.judge(name, project, item["given"])} for item in project["objects"]
        ]
        path = PROJECTS / f"{name}.yaml"
        path.write_text(path.read_text().partition("objects:\n")[0] + "objects:\n" + render(objects))


def main():
    topics = {topic: load(topic) for topic in sys.argv[1:] or sorted(path.stem for path in FOLDER.glob("*.yaml"))}
    with KubeServer() as server:
        api = Api(server.url, server.token, server.certificate)
        bench = Bench(api, {topic: schemas_of(cases) for topic, cases in topics.items()})
        for topic, cases in topics.items():
            measure(bench, topic, cases)
            path = FOLDER / f"{topic}.yaml"
            head = "".join(line for line in path.read_text().splitlines(True) if line.startswith("#"))
            path.write_text(head + render(cases))
        if not sys.argv[1:]:
            measure_projects(api)
        api.close()


if __name__ == "__main__":
    main()
