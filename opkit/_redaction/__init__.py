"""Remove input values from the text of errors. The exceptions themselves keep them."""
