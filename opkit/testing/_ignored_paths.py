"""Report the paths in a check's `ignore` that match nothing, which are usually misspelled."""

import difflib
import itertools
from collections.abc import Iterable, Sequence


def describe_unused(ignore: Iterable[str], known_paths: Iterable[str]) -> list[str]:
    """Return a sentence for each dotted path in `ignore` that is neither a known path nor a parent of one."""
    valid = {parent for path in known_paths for parent in itertools.accumulate(path.split("."), "{}.{}".format)}
    sentences = []
    for path in sorted(set(ignore) - valid):
        nearest = difflib.get_close_matches(path, valid, n=1, cutoff=0)
        hint = f" The nearest path is {nearest[0]!r}." if nearest else ""
        sentences.append(f"The path {path!r} in ignore matches no field; correct or remove it.{hint}")
    return sentences


def report_unused(check: str, sentences: Sequence[str]) -> None:
    """Raise `ValueError` with the result of `describe_unused`, if there is any."""
    if sentences:
        raise ValueError(f"{check}: {' '.join(sentences)}")
