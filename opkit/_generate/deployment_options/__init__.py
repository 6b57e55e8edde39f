"""Declare the options with which an operator is deployed. `opkit run` imports no other part of `_generate`."""
