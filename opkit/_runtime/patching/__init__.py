"""Store a handler's `patch`. `decisions.py` says what is stored when."""
