"""Let a handler copy a value that holds one of its tools, such as `cluster` or `logger`."""


def share_with_copies[T](tool: T, _memo: object) -> T:
    """Serve as the `__deepcopy__` of a class that leads to the running operator, which can't be copied."""
    return tool
