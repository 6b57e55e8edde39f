"""
Collect the user's decorated functions and compile them into a `Plan` of controllers and handlers.

Decorators only record their arguments; the compiler validates them and reports all problems together. This package
imports no event loop or API client.
"""
