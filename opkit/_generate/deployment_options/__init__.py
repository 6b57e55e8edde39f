"""Declare the options with which an operator is deployed. `opkit run` imports them without the generators."""
