"""Maintain the error and health conditions of `error_condition=` and `health=True`."""
