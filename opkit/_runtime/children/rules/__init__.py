"""Read the marks of children, and decide whose they are and what is written to them. No I/O."""
