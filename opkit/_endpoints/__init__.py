"""Serve the operator's HTTP endpoints: probes, metrics, triggers, the status API and the web UI."""
