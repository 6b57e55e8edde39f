"""Model the Kubernetes API: bodies, resources, selectors, patches and the client protocol."""
