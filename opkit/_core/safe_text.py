"""Make URLs and untrusted text safe to print."""

import re

# C0 and C1 controls except tab and line feed, Unicode line separators, and bidirectional overrides.
_CONTROLS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


def escape_controls(text: str) -> str:
    """Replace the characters that a terminal would interpret with Python escape sequences."""
    return _CONTROLS.sub(lambda found: ascii(found[0])[1:-1], text)


def escape_line(text: str) -> str:
    """Escape control characters and line feeds, for text that must stay on one line."""
    return escape_controls(text).replace("\n", "\\n")


def without_credentials(url: str) -> str:
    """Remove the user, password and query, even from a malformed URL, as with a `/` in the password."""
    scheme = found[0] if (found := re.match(r"[\w+.-]+://", url)) else ""
    user, _, address = url.removeprefix(scheme).rpartition("@")
    # After a `?`, the `@` may be part of a password in the query.
    return scheme + ("..." if "?" in user else address.partition("?")[0])


def safe_repr(value: object) -> str:
    """Return a `repr` that shows only scalars, because any other value may be the body of a Secret."""
    if isinstance(value, str | int | float | None):
        return repr(value)
    if isinstance(value, tuple):
        return f"({', '.join(map(safe_repr, value))})"
    return f"<{type(value).__name__}>"
