"""Remember the developer's kubeconfig, as it was before any test changed the environment."""

import os


def current_kubeconfig() -> str:
    return os.environ.get("KUBECONFIG") or os.path.expanduser("~/.kube/config")


KUBECONFIG = current_kubeconfig()
