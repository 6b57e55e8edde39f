"""Call the admission and conversion handlers for the reviews that an API server sends, without any transport."""
