"""
Tell a CEL expression that fails on a value, as it would in kube-apiserver, from one that the library can't evaluate.

The library raises the same exception types for both, so its messages decide. An unknown one rejects nothing.
"""

import re
from collections.abc import Collection
from typing import Any

# The library's messages about a value, each with that of kube-apiserver. They leave out the strings that only Go can
# convert: the booleans T and F, and durations in microseconds.
_FAILURES = {
    r"(index out of bounds: -?\d+|division by zero).*": r"\1",
    r"modulo by zero.*": "modulus by zero",
    r"(Arithmetic|Function 'u?int' error: (unsigned )?integer) overflow.*": "integer overflow",
    r"Function '(u?int|double)' error: string parse error.*": r"type conversion error from 'string' to '\1'",
    r"Function 'bool' error: .*convert string (?!'[TF]').*": "type conversion error from 'string' to 'bool'",
    r"Function 'duration' error: Parsing Error[^\xb5\u03bc]*": (
        "type conversion error from 'string' to 'google.protobuf.Duration'"
    ),
    r"Function 'timestamp' error: .*": "type conversion error from 'string' to 'google.protobuf.Timestamp'",
    r"Function '(?:quantity|min|max)' error: .* ValueError: (.*)\. Check function.*": r"\1",
    r"Function 'substring' error: .*\[(-?\d+):(\d+)\] .* length \2\..*": r"index out of range: \1",
    r"Function '\w+' error: .* IndexError: (.*)\. Check function.*": r"\1",
    r"Function 'value' error: (optional\.none\(\) dereference).*": r"\1",
}

# Go also reads hexadecimal numbers and underscores. The library's message lacks the string.
_GO_FLOAT = re.compile(r"'[+-]?(0x[\da-f_.]+p[+-]?[\d_]+|[\d.e+-]*\d_\d[\d_.e+-]*)'", re.IGNORECASE)

# In kube-apiserver, one item can decide these despite an error for another. The library stops at the error.
_MAY_IGNORE_ERRORS = re.compile(
    r"\.exists\(|!\s*(\(.*|[\w.]+)\.all\(|\.all\(.*\)\s*(\?|[=!]=\s*(true|false))", re.DOTALL
)

# The functions of the library itself, apart from operators.
_NATIVE = frozenset(
    {
        *("bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"),
        *("contains", "endsWith", "matches", "size", "startsWith"),
        *("getDate", "getDayOfMonth", "getDayOfWeek", "getDayOfYear", "getFullYear", "getMonth"),
        *("getHours", "getMilliseconds", "getMinutes", "getSeconds"),
        *("hasValue", "none", "of", "ofNonZeroValue", "or", "orValue", "value"),
    }
)


def failure(error: Exception, program: Any, variables: object, added: Collection[str]) -> str | None:
    """Return kube-apiserver's error for an evaluation that has raised, or `None` if it may succeed there."""
    # `||` and `&&` report only one operand's error, so that of an unknown function can be hidden.
    called = {name for name in program.functions() if name[0].isalpha()}
    is_known = called <= _NATIVE | {name.rpartition(".")[2] for name in added}
    if not is_known or _MAY_IGNORE_ERRORS.search(program.source):
        return None
    if "size" in called and not repr(variables).isascii():
        return None  # the library counts bytes, and not characters
    problem = str(error).splitlines()[0]
    if problem.startswith("Function 'double'") and _GO_FLOAT.search(repr(variables)):
        return None
    for pattern, message in _FAILURES.items():
        if found := re.fullmatch(pattern, problem):
            return found.expand(message)
    return None
