"""Write back what a handler has not edited in a model exactly as it was read."""
