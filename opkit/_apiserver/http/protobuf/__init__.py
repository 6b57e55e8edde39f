"""Decode the protobuf requests of Go clients, and encode OpenAPI v2 for older versions of kubectl."""
