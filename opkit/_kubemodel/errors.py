"""Define the error that decoding raises."""

from __future__ import annotations


class DecodeError(Exception):
    """Report a body that can't be decoded as its kind. The message matches kube-apiserver's."""
