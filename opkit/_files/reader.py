"""
Read the files that users provide: manifests, kubeconfigs, tokens and certificates.

A file that is missing or unreadable raises `OSError`. Invalid content raises `FileError`.
"""

import json
import os
import re
from collections.abc import Collection
from typing import Any

import webencodings
lazy import yaml

from opkit._files import limits
from opkit.errors import InvalidValue
lazy from opkit._files import json_yaml


class FileError(InvalidValue):
    """Report an invalid file in one line: the path, the cause and the fix. Content is not quoted: it may be secret."""


def read_text(path: str | os.PathLike[str]) -> str:
    """Return the text of a file or pipe, as `decode` does."""
    return decode(read_bytes(path), path)


def read_token(path: str | os.PathLike[str]) -> str:
    """Return the bearer token in a file, without surrounding whitespace."""
    token = read_text(path).strip()
    if re.search("[\x00-\x08\x0a-\x1f\x7f]", token):
        raise FileError(f"{path}: the token has several lines or control characters; put only the token in the file")
    return token


def read_documents(path: str | os.PathLike[str], *, allow_duplicate_keys: bool = False) -> list[Any]:
    """
    Return the JSON or YAML documents of a file or pipe, as kubectl reads them. An empty YAML document is `None`.

    A duplicate YAML key, often a missing `---`, is an error. With `allow_duplicate_keys`, the last value is used.
    """
    return decode_documents(read_bytes(path), path, allow_duplicate_keys=allow_duplicate_keys)


def decode_documents(
    data: bytes,
    path: str | os.PathLike[str],
    *,
    allow_duplicate_keys: bool = False,
    unique_keys: Collection[str] = (),
    completes_last_line: bool = True,
) -> list[Any]:
    """Decode and parse the JSON or YAML documents in `data`. Errors name `path`."""
    _check_size(len(data), path)
    text = decode(data, path)
    if completes_last_line:
        text = with_final_newline(text)
    return parse_documents(text, path, allow_duplicate_keys=allow_duplicate_keys, unique_keys=unique_keys)


def with_final_newline(text: str) -> str:
    """Complete the last line, as kubectl does for manifests but not for a kubeconfig. A block scalar keeps its end."""
    return text.removesuffix("\n") + "\n"


def parse_documents(
    text: str,
    path: str | os.PathLike[str],
    *,
    first_line: int = 1,
    allow_duplicate_keys: bool = False,
    unique_keys: Collection[str] = (),
) -> list[Any]:
    """Parse the JSON or YAML documents in `text`. Errors name `path`, and count lines from `first_line`."""
    try:
        return json_yaml.load_all(text, allow_duplicate_keys=allow_duplicate_keys, unique_keys=unique_keys)
    except limits.LimitError as error:
        message = f"{path}: {error}"
    except MemoryError:
        message = f"{path}: its documents do not fit into memory; split the file"
    except json.JSONDecodeError as error:
        message = f"{path}:{error.lineno - 1 + first_line}: not JSON: {error.msg}; correct the syntax there"
    except yaml.MarkedYAMLError as error:
        line = first_line + (error.problem_mark.line if error.problem_mark else 0)
        message = f"{path}:{line}: not YAML: {json_yaml.describe(error)}"
    except yaml.YAMLError, ValueError:
        control = re.search("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f\ufffe\uffff]", text)
        line = first_line + text.count("\n", 0, control.start() if control else 0)
        message = f"{path}:{line}: not YAML: it contains an invalid character; remove or escape it"
    # Raised outside of the handlers, so that it keeps no reference to an error that holds content.
    raise FileError(message)


def read_bytes(path: str | os.PathLike[str]) -> bytes:
    """Return the bytes of a file or pipe, up to the size limit."""
    data = bytearray()
    with open(path, "rb", buffering=0) as file:
        size = os.fstat(file.fileno()).st_size
        # The size of a pipe is unknown until it ends.
        while size <= limits.FILE_BYTES and (chunk := file.read(limits.MIB)):
            data += chunk
            size = len(data)
    _check_size(size, path)
    return bytes(data)


def _check_size(size: int, path: str | os.PathLike[str]) -> None:
    if size > limits.FILE_BYTES:
        limit = f"{limits.FILE_BYTES // limits.MIB} MiB"
        raise FileError(f"{path}: larger than the limit of {limit}; check the path, or split the file")


def decode(data: bytes, path: str | os.PathLike[str]) -> str:
    """Return UTF-8 or UTF-16 as text without a byte order mark, and with `\\n` line endings. Errors name `path`."""
    try:
        text: str = webencodings.decode(data, "utf-8", errors="strict")[0]  # a byte order mark selects UTF-16
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise FileError(f"{path}:{line}: not valid {error.encoding.upper()}; save the file as UTF-8") from None
    if "\0" in text:
        raise FileError(f"{path}: binary data, UTF-32, or UTF-16 without a byte order mark; save the file as UTF-8")
    return text.replace("\r\n", "\n").replace("\r", "\n")
