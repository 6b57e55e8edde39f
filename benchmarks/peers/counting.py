"""
Run `opkit`, and count the Python calls of all its threads: `python -m benchmarks.peers.counting FILE ARGUMENTS`.

A call is the start of a function, or the resumption of a generator or coroutine. On `SIGRTMIN`, the calls since the
previous signal are written to the file, as a JSON object by function.
"""

import collections
import json
import runpy
import signal
import sys
from pathlib import Path
from types import CodeType

_TOOL = sys.monitoring.PROFILER_ID
_START, _RESUME = sys.monitoring.events.PY_START, sys.monitoring.events.PY_RESUME

_calls: collections.defaultdict[tuple[str, str], int] = collections.defaultdict(int)


def _count(code: CodeType, _offset: int) -> None:
    _calls[code.co_filename, code.co_qualname] += 1


def _save(file: Path) -> None:
    sys.monitoring.set_events(_TOOL, 0)
    partial = file.with_suffix(".partial")
    partial.write_text(json.dumps({f"{name} ({source})": count for (source, name), count in _calls.items()}))
    _calls.clear()
    partial.replace(file)
    sys.monitoring.set_events(_TOOL, _START | _RESUME)


def main() -> None:
    file = Path(sys.argv.pop(1))
    signal.signal(signal.SIGRTMIN, lambda *_: _save(file))
    sys.monitoring.use_tool_id(_TOOL, "benchmarks")
    for event in (_START, _RESUME):
        sys.monitoring.register_callback(_TOOL, event, _count)
    sys.monitoring.set_events(_TOOL, _START | _RESUME)
    runpy.run_module("opkit", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
