"""Define the data types of a reconcile: its triggers, its result and its retry policy."""
