"""
What a cluster does on its own after a write: each controller hears of changes from storage, and acts by requests.

    establishment  serves what a definition defines, and ends it with the definition
    naming         which names a definition is given
    ownership      who owns whom, and where each object is
    garbage        objects go with their owners
    namespaces     the end of a namespace: first what is in it, then itself

Carried out right after the write that calls for it, in steps of their own: a client sees the same events as from a
controller that is very fast, and each time in the same order.
"""
