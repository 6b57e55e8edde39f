"""Log the `Warning` headers of API server responses, without repeats."""

import re
import threading
from collections.abc import Iterable

from opkit._core.bounded_dict import BoundedDict
from opkit._core.safe_text import escape_line
from opkit._logging import get_logger

logger = get_logger("opkit.cluster")

# RFC 7234: code, agent and quoted text. Kubernetes uses only code 299, and a proxy may join headers with commas.
_WARNING = re.compile(r'(?:^|,)\s*299 [^\s"]+ "((?:[^"\\]|\\.)*+)"')

# Warnings can name objects, so their number has no bound.
_MAX_REMEMBERED = 1000
_MAX_LENGTH = 1000


class ServerWarnings:
    """
    Log each distinct API server warning once. Thread-safe, because handlers' `kubernetes` and pykube clients share it.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._logged: BoundedDict[str, None] = BoundedDict(_MAX_REMEMBERED)

    def log(self, headers: Iterable[str]) -> None:
        """Log the new warnings among the values of a response's `Warning` headers."""
        for header in headers:
            for quoted in _WARNING.findall(header):
                if self._is_new(text := re.sub(r"\\(.)", r"\1", quoted[:_MAX_LENGTH])):
                    logger.warning("API server warning: %s", escape_line(text))

    def _is_new(self, text: str) -> bool:
        with self._lock:
            is_new = text not in self._logged
            self._logged.renew(text, None)
            return is_new
