"""Implement the default filters and the composable filter expressions that `opkit.filter` exports."""
