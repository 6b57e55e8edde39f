"""
Keep the names of earlier releases working. No other package mentions them.

`names.py` lists them, as does docs/reference/legacy-names.md for users. The other modules apply those tables.
"""
