"""Compare an installation with the previously generated one, so that applying it loses nothing."""
