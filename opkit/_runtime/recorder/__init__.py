"""Record Kubernetes Events about handled objects."""
