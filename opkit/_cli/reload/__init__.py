"""
Restart the operator for `opkit dev` when its files change.

Each version of the operator runs in a child process. The parent runs no user code and hosts the embedded API server, so
objects survive restarts.
"""
