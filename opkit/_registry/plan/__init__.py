"""
From declarations to a plan.

    plan            the compiled value
    parts           what it is made of: resources, controllers, finalizers, handlers, as values
    compiler        declarations -> plan, or every problem at once
    group           the declarations of one resource, compiled together
    metrics_names   how controllers are called where no resource stands beside them
    resources       which declarations mean the same resource
    resource_names  core resources, singulars, and what a handler may call an object
    options         the options of decorators, checked one by one
    definitions     typed classes, and the definitions that they make
    functions       handlers with what they ask for, filters composed to one
    shared_queue    what workers of a shared queue can't do
    permissions     what handlers need to be allowed, as `@opkit.rbac` says
    problems        the collection of what is wrong
    printing        the plan as text and as JSON, for `opkit check`

Pure: no event loop, no API client, no network. Every part is frozen.
"""
