"""
Measure opkit and its peers against the same API server.

    python -m benchmarks                 every benchmark, at a small size
    python -m benchmarks start --full    one benchmark, at full size

Peers alternate (A B A B), so that a slow period affects all of them. Rely on the ratios, not the absolute numbers.
Needs Linux, because CPU time and memory are read from /proc.
"""
