"""Serve the in-memory store over HTTP. Start reading at `server`."""
