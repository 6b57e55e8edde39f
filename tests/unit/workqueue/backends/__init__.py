"""Shared queues: the engines of each, held to one suite."""
