"""
Membership: whether this process is one of several.

Its parent says so by one variable of the environment, which is taken away at once: what handlers start is none of them.
Whoever is alone loads nothing of what several processes need.
"""

from __future__ import annotations

import functools
import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from opkit._cli.supervisor.worker import Member

VARIABLE = "OPKIT_PROCESS"


@functools.cache
def this_one() -> Member | None:
    """What this process is among several; `None` if it is alone, or the parent."""
    text = os.environ.pop(VARIABLE, None)
    if text is None:
        return None
    from opkit._cli.supervisor.worker import joined

    return joined(text)
