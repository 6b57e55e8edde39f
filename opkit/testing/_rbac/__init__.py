"""Check the requests of an operator under test against the RBAC rules of `opkit generate`."""
