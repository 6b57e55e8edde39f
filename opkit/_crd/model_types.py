"""Recognize the classes that can describe a spec or status, without importing pydantic."""

from typing import Any


def is_model(type_: Any) -> bool:
    """Return whether a type is a pydantic model, a dataclass or a TypedDict."""
    marks = ("__pydantic_complete__", "__dataclass_fields__", "__required_keys__")
    return isinstance(type_, type) and any(hasattr(type_, mark) for mark in marks)
