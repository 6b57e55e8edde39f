"""
Compile the recorded decorators into an immutable `Plan` of controllers, and format it for `opkit check`.

No I/O happens here.
"""
