"""Keep the state that the controllers of one resource share: its caches, its selectors and its finalizers."""
