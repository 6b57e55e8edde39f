"""
What built-in kinds are made of, and how their values are read.

    types       the fields of all types, from a file that comes along with the package
    scalars     times and bytes
    formats     what texts and numbers have to look like
    defaults    what is filled in where a body says nothing
    decoding    a whole body, read by its type and completed with defaults
    additions   what a server adds on its own: addresses, labels, statuses

Pure: from decoded JSON to decoded JSON. Nothing here knows other objects, or what a kind allows.
"""
