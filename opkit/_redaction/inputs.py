"""Find the input values that the messages of validation errors repeat, without importing pydantic."""

import contextlib
import re
import traceback
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from opkit._redaction.values import leaves, values_in

_MARK = "_opkit_repeated_inputs"
_QUOTED = re.compile(r"""(?<=['"`])[^'"`\n]+(?=['"`])""")
_SEPARATOR = re.compile(r"[:/@=&?;,]")
_WORD = re.compile(r"\w+")
# pydantic's own messages describe only the schema, unless their context has one of these keys.
_INPUT_CONTEXT = frozenset({"error", "tag", "attribute"})


def repeated_inputs(*errors: BaseException | None) -> set[str] | None:
    """Return the input values in the messages of these and all chained validation errors, or `None` without any."""
    found = []
    for error in chained(errors):
        with contextlib.suppress(Exception):  # an input's own methods may raise
            if (values := _inputs_of(error)) is not None:
                found.append(values)
    return set().union(*found) if found else None


def with_inputs[Error: BaseException](error: Error, values: set[str] | None) -> Error:
    """Record the input values that an error repeats, if it is not chained to the error that has them."""
    vars(error)[_MARK] = values
    return error


def inputs_in(message: str, given: Any, causes: Iterable[object] = ()) -> set[str]:
    """Return the values of an input that a message repeats, and their parts. `causes` are the validators' errors."""
    values = set(leaves(given))
    words = {word for value in values for word in _WORD.findall(value)}
    found = {part for part in _QUOTED.findall(message) if words.issuperset(_WORD.findall(part) or [""])}
    # Unless the validator's own words are known, an unquoted part of a value may be one of them.
    if phrases := phrases_in_code(message, causes, values):
        values |= {part for value in values for part in _SEPARATOR.split(value)}
    return inserted_in(message, found | values_in(message, values), phrases)


def phrases_in_code(message: str, errors: Iterable[object], values: Collection[str]) -> set[str]:
    """Return the phrases of a message that are literals in the code that raised it, and not part of any value."""
    tracebacks = [error.__traceback__ for error in errors if isinstance(error, BaseException)]
    functions = {frame.f_code for frames in tracebacks for frame, _ in traceback.walk_tb(frames)}
    literals = set(leaves([function.co_consts for function in functions]))
    phrases = {literal for literal in literals if " " in literal and literal in message}
    return {phrase for phrase in phrases if not any(phrase in value for value in values)}


def inserted_in(message: str, found: set[str], phrases: Collection[str]) -> set[str]:
    """Return the values found in a message, except for those that occur only within its literal phrases."""
    for phrase in sorted(phrases, key=len, reverse=True):
        message = message.replace(phrase, "\n")
    return {value for value in found if not any(value in phrase for phrase in phrases) or value in message}


def schema_messages(error: BaseException) -> list[str]:
    """Return the messages of a pydantic error that describe only the schema."""
    return [detail["msg"] for detail in _details(error) if not _may_repeat_input(detail)]


def chained(errors: Iterable[object]) -> Iterator[BaseException]:
    """Yield these exceptions, and each one that they hold as a cause, context, argument or member."""
    pending = list(errors)
    visited: set[int] = set()
    while pending:
        error = pending.pop()
        if isinstance(error, BaseException) and id(error) not in visited:
            visited.add(id(error))
            yield error
            # A context that `from None` suppresses may still be quoted.
            pending += (error.__cause__, error.__context__)
            pending += error.args if isinstance(error.args, tuple) else ()
            pending += error.exceptions if isinstance(error, BaseExceptionGroup) else ()


def _inputs_of(error: BaseException) -> set[str] | None:
    # The result is stored, because a handler may log a line for each of many details.
    if _MARK not in vars(error) and (details := _details(error)):
        suspects = list(filter(_may_repeat_input, details))
        messages = "\n".join(detail["msg"] for detail in suspects)
        causes = [detail.get("ctx", {}).get("error") for detail in suspects]
        with_inputs(error, inputs_in(messages, [detail["input"] for detail in suspects], causes))
    if type(error).__module__ == "pydantic.v1.error_wrappers":
        # This version keeps the input only in the frame that raises the error.
        *_, (frame, _) = traceback.walk_tb(error.__traceback__)
        messages = "\n".join(line for line in str(error).splitlines() if line.startswith(" "))
        return inputs_in(messages, [frame.f_locals.get(name) for name in ("data", "input_data", "value", "obj", "b")])
    return vars(error).get(_MARK)


def _details(error: Any) -> list[Mapping[str, Any]]:
    is_pydantic = type(error).__name__ == "ValidationError" and type(error).__module__.startswith("pydantic_core")
    return list(error.errors()) if is_pydantic else []


def _may_repeat_input(detail: Mapping[str, Any]) -> bool:
    is_custom = "url" not in detail
    return is_custom or not _INPUT_CONTEXT.isdisjoint(detail.get("ctx", ()))
