"""Decide how one server-side apply is sent, and send it. `sender.py` is the entry point."""
