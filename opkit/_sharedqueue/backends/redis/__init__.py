"""Store a shared queue in Redis or Valkey."""
