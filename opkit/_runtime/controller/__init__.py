"""Turn cached changes into reconciles: filter them, call the handlers and finalizers, and send the results."""
