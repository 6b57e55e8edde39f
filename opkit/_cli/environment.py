"""Change environment variables temporarily."""

import contextlib
import os
from collections.abc import Iterator


@contextlib.contextmanager
def changed_environment(**variables: str | None) -> Iterator[None]:
    """Set environment variables for the duration of the block. A value of `None` unsets the variable."""

    def update(values: dict[str, str | None]) -> None:
        for name, value in values.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value

    before = {name: os.environ.get(name) for name in variables}
    update(variables)
    try:
        yield
    finally:
        update(before)
