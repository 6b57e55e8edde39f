"""Provide bearer tokens for the tests of the HTTP endpoints."""

from opkit._endpoints.status.authentication import INVALID_TOKEN


async def accept_secret(token, now):
    """Accept only the token `secret`."""
    return None if token == "secret" else INVALID_TOKEN


def replace_token(file, token):
    """Replace a token file atomically with a link to a new file, as the kubelet updates a Secret volume."""
    target, link = file.with_name(f"{file.name}-{token}"), file.with_name(f"{file.name}.new")
    target.write_text(f"{token}\n")
    link.symlink_to(target)
    link.replace(file)
