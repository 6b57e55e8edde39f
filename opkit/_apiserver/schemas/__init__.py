"""Prune, default and validate custom objects against their CRD schema, following kube-apiserver 1.37."""
