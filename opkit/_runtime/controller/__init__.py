"""Turn cached changes into reconciles: filter and queue them, run handlers and finalizers, and schedule retries."""
