"""Report events, runs and writes to observers, and keep the decision log. Nothing here affects reconciliation."""
