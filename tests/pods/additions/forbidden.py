"""Add a watch that the installed roles don't allow, so that the Pod never becomes ready."""

import opkit


@opkit.reconcile("v1", "limitranges")
def limit_range(): ...
