"""Describe built-in and custom kinds, and keep the catalog of served kinds."""
