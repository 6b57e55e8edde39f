"""Test the behavior that needs a real kube-apiserver."""
