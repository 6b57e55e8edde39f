"""Load a test's handler modules, execute them again for a restart, and unload them."""
