"""Declare the deployment options. They are outside `manifests`, which `opkit run` does not import."""
