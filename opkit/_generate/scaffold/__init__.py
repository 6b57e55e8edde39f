"""
Render the files of a new project for `opkit init`.

The templates in `common`, `typed` and `plain` form working operators for a `Shop` resource. `opkit init` replaces that
resource's names with the user's.
"""
