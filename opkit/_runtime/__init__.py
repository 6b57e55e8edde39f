"""
Run an operator: watch and cache objects, queue their changes, call the handlers and write the results.

An event passes through `cache`, `controller`, `handlers` and `writer`, in that order. `manager` connects, starts and
stops these components.
"""
