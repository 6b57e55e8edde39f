"""
Send all API writes, enforcing leadership, UID preconditions and ownership, and skipping patches that change nothing.
"""
