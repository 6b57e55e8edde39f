"""Provide the cases of tests that run both without `opkit.use_defaults` and with it."""

import pytest


def old_defaults(*values):
    """Return a case in which a registry without `opkit.use_defaults` has the old defaults."""
    return pytest.param(*values, marks=pytest.mark.old_defaults)


DEFAULTS = [old_defaults(None), "0.4"]
"""The versions for `opkit.use_defaults`. With `None`, the operator does not call it."""
