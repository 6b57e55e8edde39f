"""Implement create, update, patch, apply, delete and evict. A write either commits or changes nothing."""
