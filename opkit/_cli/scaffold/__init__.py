"""
Projects: the files of a new operator, for `opkit init`.

    names          what the resource is called wherever it is named
    files          the files, made of those in the folders here

`common`, `typed` and `plain` hold the files as they are for shops: each of them is code that runs.
"""
