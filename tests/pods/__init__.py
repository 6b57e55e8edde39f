"""Test generated images, manifests and charts in real Pods. docs/maintainers/tests.md says how to provide the cluster."""
