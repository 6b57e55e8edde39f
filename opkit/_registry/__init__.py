"""
Collect the user's decorated functions and compile them into a plan.

Decorators only record their arguments; the compiler validates them and reports all problems together. This package
imports no event loop or API client.
"""
