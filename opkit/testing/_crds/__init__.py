"""Give the simulated cluster a test's CRDs, and guess the missing ones."""
