"""Remove input values from the text of errors, and opkit's variables from their tracebacks."""
