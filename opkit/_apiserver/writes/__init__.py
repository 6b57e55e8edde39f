"""Implement create, update, patch, apply, delete and evict. A write either commits or changes nothing."""

from opkit._apiserver.writes.options import DeleteOptions, Options

__all__ = ["DeleteOptions", "Options"]
