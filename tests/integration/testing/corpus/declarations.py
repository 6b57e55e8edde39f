"""Declare what the search guesses from words, if the corpus runs with `use_defaults`."""

import os

import opkit
import opkit.testing

USES_DEFAULTS = os.environ.get("CORPUS_DEFAULTS") == "1"

Calls = opkit.testing.CallLog if USES_DEFAULTS else list


def new_registry():
    registry = opkit.Registry()
    if USES_DEFAULTS:
        opkit.use_defaults("0.4", registry)
    return registry


def checkpoint(op):
    if USES_DEFAULTS:
        op.checkpoint()
