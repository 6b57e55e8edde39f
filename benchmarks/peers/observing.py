"""
Report handler calls to the benchmark, on standard output.

`BENCHMARK_REPORT` selects the calls:

    count:N   the N-th call
    name:X    each call for the object X
    each      every call
"""

import os
import time
from collections.abc import Callable
from typing import Any


def _report(name: str) -> None:
    print(f"seen {name} {time.monotonic()}\n", end="", flush=True)  # one write, even if the output is unbuffered


def _counting(target: int) -> Callable[[Any], None]:
    calls = 0

    def observe(name: Any) -> None:
        nonlocal calls
        calls += 1
        if calls == target:
            _report(name)

    return observe


def _looking_for(wanted: str) -> Callable[[Any], None]:
    def observe(name: Any) -> None:
        if name == wanted:
            _report(name)

    return observe


def _made(report: str) -> Callable[[Any], None]:
    kind, _, detail = report.partition(":")
    if kind == "count":
        return _counting(int(detail))
    return _looking_for(detail) if kind == "name" else _report


observe = _made(os.environ.get("BENCHMARK_REPORT", "each"))
