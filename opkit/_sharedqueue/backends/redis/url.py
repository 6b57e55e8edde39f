"""Translate a URL that redis-cli accepts into one that redis-py reads in the same way."""

import re
from urllib.parse import quote

# An @ after the first /, ? or #, other than in the value of a query parameter.
_LATE_AT = re.compile(r"[^/?#]*+(?!(/\d*)?\?\w+=[^#]*$).*@")


def interpretations(url: str) -> list[str]:
    """
    Return the redis-py URLs that a redis-cli URL may mean, in the order to try them.

    In `redis://word@host`, the word is the password for redis-cli, and a user without a password for redis-py. Raises
    `ValueError` if it is unclear where the password ends.
    """
    scheme, _, rest = url.strip().partition("://")
    scheme = re.sub("^valkey", "redis", scheme.lower())
    if scheme == "unix":
        return [f"unix://{rest}"]
    if _LATE_AT.match(rest):
        # redis-cli ends the password at the first @, so it may contain /, ? and #.
        credentials, _, address = rest.partition("@")
        if "@" in address.partition("?")[0] or _LATE_AT.match(address):
            raise ValueError(
                "the end of the password in the Redis URL is ambiguous; redis-py could show part of it as "
                "the host in errors"
            )
    else:
        credentials = re.split("[/?#]", rest)[0].rpartition("@")[0]
        address = rest[len(credentials) :].removeprefix("@")
    if not credentials:
        return [f"{scheme}://{address}"]
    tail = f"{quote(credentials, safe=':%')}@{address}"
    if ":" in credentials or re.search("[?&]password=", address):
        return [f"{scheme}://{tail}"]
    return [f"{scheme}://:{tail}", f"{scheme}://{tail}"]
