"""Define the error that decoding raises."""


class DecodeError(Exception):
    """Report a body that can't be decoded as its kind. The message matches kube-apiserver's."""
