"""Find the declarations that can't work as written, for `opkit check` and `opkit generate`."""
