"""Load and refresh credentials from kubeconfigs, service accounts, credential plugins and login handlers."""
