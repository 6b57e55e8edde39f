"""
What authors write above their functions, and where that is collected.

    decorators     `@opkit.reconcile` and the rest: each notes what it was given, and returns the function unchanged
    classes        `@opkit.resource`, above the classes of typed objects
    registry       the declarations of one operator; `compile()` makes the plan of them

Never judges (the compiler does), never raises for what an author wrote, never imports an event loop or an API client.
"""
