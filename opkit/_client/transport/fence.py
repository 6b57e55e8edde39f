"""
Define the fence: the leadership check that runs once a connection is ready to send a write.

Connecting can take seconds, so an earlier check is not enough. The kernel may also deliver buffered data minutes later,
after a partition heals, so connections that carry a fenced write are reset when they close.
"""

from collections.abc import Callable

Fence = Callable[[], None]
"""The leadership check before an API write. It raises `ApiError` if this operator replica may not write now."""

_READS = frozenset({"GET", "HEAD", "OPTIONS"})

# Requests to these groups, such as TokenReviews and access reviews, are POSTs that change nothing.
_REVIEW_GROUPS = ("/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/")


def is_write(method: str, path: str = "") -> bool:
    return method.upper() not in _READS and not any(questions in path for questions in _REVIEW_GROUPS)
