"""Serve the in-memory store over HTTP as the embedded API server. Start reading at `server`."""
