"""Read the signatures of users' functions."""

import annotationlib
import inspect
from collections.abc import Callable
from typing import Any


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """
    Return a function's signature. An annotation that only a type checker can resolve becomes a `ForwardRef`.

    Raises `TypeError` or `ValueError` for a function without a signature, such as some built-in ones.
    """
    return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)
