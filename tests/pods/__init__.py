"""Test generated images, manifests and charts in real Pods. docs/maintainers/tests.md describes the cluster."""
