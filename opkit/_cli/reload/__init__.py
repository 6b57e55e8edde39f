"""
Development: `opkit dev`, one version of an operator after the other while its author writes.

Each version is a process of its own. The parent runs none of the author's code, and keeps the embedded API server, so
what is in the cluster outlives them all.

    versions     one after the other, whenever a file changes    <- start reading here
    contents     what is in the embedded cluster because files say so
    changes      files, and whether they have changed
    successor    what a process knows of being the next version
"""
