"""Test generated images, manifests and charts in real Pods. CONTRIBUTING.md says how to provide the cluster."""
