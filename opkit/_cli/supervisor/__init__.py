"""
Run several processes of one operator on one machine, for `opkit run --processes N`.

Each child is a replica with its own shards. The parent runs no handlers: it restarts the children and merges their
health, metrics and status. A socket pair connects it to each child, so either side notices when the other exits.
"""
