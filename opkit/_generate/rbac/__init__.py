"""Derive the RBAC rules of an operator from its handlers, and from the requests that its tests recorded."""
