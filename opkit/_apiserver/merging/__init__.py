"""Implement merge, JSON and strategic merge patches, server-side apply and field ownership."""
