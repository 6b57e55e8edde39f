"""
Search for an operator's crash and staleness bugs, by running a test again for each fault that it could meet.

`search.py` directs the runs: `recording.py` records a run without faults, `faults.py` derives the faults from it, and
`attempt.py` injects one of them. `plugin.py` connects this to pytest. `expectations.py` and `skips.py` decide which
differences a correct operator can show. A killed process is suspended until the test ends, so that no `finally` runs.
"""
