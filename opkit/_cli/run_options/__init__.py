"""Implement the groups of options that `opkit run` and `opkit dev` take, and their environment variables."""
