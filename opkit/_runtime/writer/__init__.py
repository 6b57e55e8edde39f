"""Send all API writes, enforcing leadership and UID preconditions, and skipping those that change nothing."""
