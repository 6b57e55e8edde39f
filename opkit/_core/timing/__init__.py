"""Provide clocks, backoff and rate limits."""
