"""
What clients are shown that is not an object as it is stored.

    discovery  which groups, versions and resources there are
    openapi    their schemas, as kubectl asks for them
    schemas    the schemas of built-in kinds
    jsonpath   the values that a column or a scale names by a path
    tables     objects as rows, and their metadata alone
    scale      the number of replicas of an object
"""
