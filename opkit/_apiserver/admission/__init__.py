"""
What a body must be like to be stored. Each module completes its part of the body, or says what is wrong with it.

    names             names, labels, annotations, finalizers, owners
    metadata          which of a client's metadata is taken, what is the server's own, what may change
    builtin_changes   built-in kinds: what may not change
    builtin_rules     built-in kinds: read by their types, completed and checked
    bodies            a whole body, whatever its kind is

Pure: from decoded JSON to decoded JSON, causes or an error. Nothing is looked up, and nothing is stored.
"""
