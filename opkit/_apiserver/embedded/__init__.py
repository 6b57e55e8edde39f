"""Run the simulated API server as the embedded one, with its initial manifests and its state file."""
