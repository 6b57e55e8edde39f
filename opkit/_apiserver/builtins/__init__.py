"""Add server-assigned fields to the objects of built-in kinds, and validate their scalar formats."""
