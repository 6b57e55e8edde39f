"""Check bearer tokens against a file that may change, such as a mounted Secret."""

import os

from opkit._endpoints.status.authentication import Rejection, static_token_check
from opkit._files import reader
from opkit._logging import get_logger

logger = get_logger("opkit.http")


def read_token(file: str) -> str:
    """Return the token in a file. Raises `ValueError` if there is none."""
    try:
        token = reader.read_token(file)
    except OSError as error:
        raise ValueError(f"cannot read the token from {file}: {error.strerror}") from error
    if not token:
        raise ValueError(f"the file {file} contains no token")
    return token


class TokenFile:
    """Accept only the token that a file has at the time of the request."""

    def __init__(self, file: str) -> None:
        """Read the file. Raises `ValueError` if it has no token."""
        self._file = file
        self._first_token = read_token(file)
        self._can_reread = os.path.isfile(file)  # unlike a pipe
        self._is_broken = False

    async def __call__(self, token: str, now: float) -> Rejection | None:
        """Return the reason to reject a token, or `None` if it is valid."""
        try:
            expected = read_token(self._file) if self._can_reread else self._first_token
        except ValueError as error:
            if not self._is_broken:
                logger.warning("Rejecting all tokens until the token file is restored: %s", error)
            self._is_broken = True
            return 500, "cannot read the token file; see the operator's log"
        self._is_broken = False
        return await static_token_check(expected)(token, now)
