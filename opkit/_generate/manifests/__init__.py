"""Generate the Kubernetes objects that install an operator, and arrange them in files."""
