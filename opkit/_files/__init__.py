"""Read manifests and other user files, within the documented limits."""
