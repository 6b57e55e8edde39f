"""Write, recognize and prune the children of a handled object."""
