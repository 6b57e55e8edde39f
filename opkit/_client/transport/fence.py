"""
Fence: the question whether a write may leave this process, asked when a connection is ready to carry it.

To get there can take seconds. What the kernel has got by then is another matter: it delivers it even minutes later,
when a network is whole again. So connections that carry a fenced write are reset when they end, and both ends forget
what is under way.
"""

from __future__ import annotations

from collections.abc import Callable

Fence = Callable[[], None]
"""Raises `ApiError` if no write may be sent at this moment."""

_READS = frozenset({"GET", "HEAD", "OPTIONS"})

# The groups of the API that only answer questions, though these are posted: whose a token is, who may do what.
_QUESTIONS = ("/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/")


def is_write(method: str, path: str = "") -> bool:
    """Whether a request of this method, to this path if that is known, can change something."""
    return method.upper() not in _READS and not any(questions in path for questions in _QUESTIONS)
