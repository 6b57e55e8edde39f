"""Tests with a real API server, databases, a browser and other clients. Run `prepare.py` first."""
