"""Check generated CRDs offline: their validity, their size, and the changes since an earlier revision."""
