"""Store a shared queue in PostgreSQL."""
