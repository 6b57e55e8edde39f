"""
What built-in kinds allow: checks of bodies that are read and completed.

    found       what a check is, and what it adds
    fields      tables: rules of single fields
    containers  ports, variables, resources, probes
    pods        volumes, places to run, templates
    workloads   Deployments, Jobs and their like; budgets, scaling
    services    Services, Ingresses, network policies
    objects     data, storage, rights, quotas, Events
    checks      all of these at once, for any type

Pure: causes come out, and no body is changed. What may not change between two bodies is told in `admission`.
"""
