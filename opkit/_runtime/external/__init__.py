"""Create resources outside the cluster at most once, for the `external` argument of handlers."""
