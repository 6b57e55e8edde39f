"""
The document: the page's files as one.

Takes a nonce, by which the browser knows the style and the script for ours; gives HTML. Knows nothing of an operator.
"""

from __future__ import annotations

import functools
from importlib.resources import files

# In the order in which they build on each other.
_SCRIPTS = ("dom", "words", "operator", "parts", "overview", "objects", "object", "main")


def document(nonce: str) -> str:
    """The page, with this nonce."""
    return _template().replace("{nonce}", nonce)


@functools.cache  # they are part of the package
def _template() -> str:
    folder = files("opkit._endpoints.dashboard")
    script = "\n".join(folder.joinpath("scripts", f"{name}.js").read_text("utf-8") for name in _SCRIPTS)
    page, style = (folder.joinpath(name).read_text("utf-8") for name in ("page.html", "style.css"))
    return page.replace("{style}", style).replace("{script}", script)
