"""Validate CRDs with the rules and error messages of kube-apiserver."""
