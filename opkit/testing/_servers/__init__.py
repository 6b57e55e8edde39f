"""Run an API server on loopback for a test: the embedded one, or a real one."""
