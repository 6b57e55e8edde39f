"""
Provide state files of format 1 with every built-in kind.

Each `<release>.jsonl` was written by `opkit apiserver --data` of that release, after the field manager `test` had
applied the bodies in `manifests.jsonl` in order. Owner references got the UIDs of their owners. Never edit these files.
"""
