"""
What kinds of objects there are, and what each of them is.

    kind           a kind: names, versions, subresources; an endpoint is a kind in one version
    builtin_kinds  the table of those that are always there
    definitions    the kind that a custom resource definition defines
    catalog        what is served now
"""
