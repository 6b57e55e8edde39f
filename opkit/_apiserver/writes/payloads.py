"""Decode a request body as the API server does, for requests that reach the store without HTTP."""

from __future__ import annotations

import json
import re
from typing import Any, NoReturn

from opkit._apiserver import errors

# An escaped backslash is matched too, so that the text after it is not taken for an escape.
_ESCAPE = re.compile(rb"\\\\|\\u(d[89a-f])")


def decode(data: bytes, *, is_apply: bool = False) -> Any:
    """
    Parse the JSON request body that `SimulatedCluster` serialized. Raises 400 where kube-apiserver would reject it.
    """
    if not is_apply:
        return json.loads(data, parse_constant=_reject)
    # An apply is read as YAML, in which NaN and Infinity are strings.
    if any(_ESCAPE.findall(data)):
        raise errors.bad_request(
            "error decoding patch: error converting YAML to JSON: yaml: found invalid Unicode character escape code"
        )
    return json.loads(data, parse_constant=str)


def _reject(constant: str) -> NoReturn:
    raise errors.bad_request(f"the body is not valid JSON: it contains the number {constant}")
