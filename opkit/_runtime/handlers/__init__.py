"""Call the user's functions, and build the arguments that they request."""
