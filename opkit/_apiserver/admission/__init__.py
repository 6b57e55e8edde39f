"""Decode, default and validate request bodies before they are stored, without accessing storage."""
