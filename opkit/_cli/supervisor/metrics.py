"""Merge the Prometheus text output of several processes, adding the label `process` to each series."""

import re
from collections.abc import Mapping

from opkit._endpoints.metrics.families import FAMILIES

LABEL = "process"

_SAMPLE = re.compile(r"(?P<name>[^\s{]+)(?:\{(?P<labels>.*)\})?(?P<value>\s.*)")
_LABELS = re.compile(r'([^\s=,]+)="((?:[^"\\]|\\.)*)"')


def merged(pages: Mapping[int, str]) -> str:
    """Merge the Prometheus text of each process, keeping the series of a metric together as the format requires."""
    heads: dict[str, list[str]] = {}
    samples: dict[str, list[str]] = {}
    for number, page in pages.items():
        metric, new = "", False
        for line in page.splitlines():
            if line.startswith("# "):
                name = line.split(" ", 3)[2]
                if name != metric:
                    metric, new = name, name not in heads
                if new:
                    heads.setdefault(metric, []).append(line)
            elif line:
                samples.setdefault(metric, []).append(_labelled(line, number))
    return "".join(f"{line}\n" for metric in samples for line in (*heads.get(metric, ()), *samples[metric]))


def _labelled(line: str, number: int) -> str:
    found = _SAMPLE.fullmatch(line)
    if found is None:
        return line
    labels = found["labels"] or ""
    if f'{LABEL}="' in labels:  # rename the user's own label, as Prometheus does on a conflict
        labels = _LABELS.sub(lambda one: f"exported_{one[0]}" if one[1] == LABEL else one[0], labels)
    return f'{found["name"]}{{{LABEL}="{number}"{"," if labels else ""}{labels}}}{found["value"]}'


def parent_metric(name: str, values: Mapping[int, int]) -> str:
    """Return a metric that the parent process counts itself, as Prometheus text with one series per process."""
    return _head(name) + "".join(f'{name}{{{LABEL}="{number}"}} {value}\n' for number, value in values.items())


def parent_page(name: str, value: int) -> str:
    """Return the parent's value of a metric that the child processes may also have, as input for `merged`."""
    return f"{_head(name)}{name} {value}\n"


def _head(name: str) -> str:
    return f"# HELP {name} {FAMILIES[name].help}\n# TYPE {name} {FAMILIES[name].kind}\n"
