"""Configure the `kubernetes` and pykube clients that handlers receive as arguments."""
