"""
Run an operator: watch and cache objects, queue their changes, call the handlers and write the results.

docs/maintainers/architecture.md follows an event through these packages.
`manager` connects, starts and stops their components.
"""
