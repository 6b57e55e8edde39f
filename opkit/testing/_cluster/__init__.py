"""Let a test read and edit the simulated cluster, and record what happens in it."""
