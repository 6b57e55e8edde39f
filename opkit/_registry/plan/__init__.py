"""Compile declarations into an immutable plan, and print it for `opkit check`. No I/O happens here."""
