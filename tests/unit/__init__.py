"""The default tier: fast tests that need only Python."""
