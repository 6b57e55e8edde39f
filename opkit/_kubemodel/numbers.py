"""Normalize the numbers in custom objects."""

MIN_INT64, MAX_INT64 = -(2**63), 2**63 - 1
# Above this, floats can't represent every integer, so none is accepted as an integer.
MAX_SAFE_INTEGER = 2.0**53 - 1


def read(value: float) -> float:
    """Convert an integer that overflows int64 to a float, as kube-apiserver does."""
    return float(value) if isinstance(value, int) and not MIN_INT64 <= value <= MAX_INT64 else value


def stored(value: float) -> float:
    """Convert a float such as 3.0 to an integer, as kube-apiserver does when it stores a custom object."""
    return int(value) if isinstance(value, float) and abs(value) <= MAX_SAFE_INTEGER and value == int(value) else value
