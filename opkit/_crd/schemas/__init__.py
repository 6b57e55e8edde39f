"""Turn a user's types into the schemas of a CRD, with the health fields, and within the size limits."""
