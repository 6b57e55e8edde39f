"""Tests with real processes, sockets and time, against the embedded API server."""
