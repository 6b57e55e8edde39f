"""Let a test declare that a list in its fake records calls, and not resources."""


class CallLog[T](list[T]):
    """
    Record a fake's calls in a list whose repeated items are harmless, as those of a mock are.

    A fault makes a handler run again. The fault search reports a repeated item in a plain list, because it may be a
    duplicate resource. In a `CallLog`, it accepts repeats, but no lost or different call.

    ```python
    import opkit.testing


    class FakeDns:
        def __init__(self):
            self.requests = opkit.testing.CallLog()

        def put(self, host):
            self.requests.append(("put", host))
    ```
    """
