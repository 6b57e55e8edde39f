"""Record decorator arguments and inspect handler signatures."""
