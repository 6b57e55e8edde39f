"""Trigger reconciles for the changes of secondary objects, and for the results of polls."""
