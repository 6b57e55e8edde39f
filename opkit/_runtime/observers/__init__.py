"""
Report watch events, reconciles and writes to observers, and keep each object's history for `opkit explain`.

Nothing here affects reconciliation.
"""
