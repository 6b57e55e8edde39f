"""Store a work queue that several processes share, in memory (for tests), PostgreSQL or Redis."""
