"""Store a shared queue in memory, PostgreSQL or Redis."""
