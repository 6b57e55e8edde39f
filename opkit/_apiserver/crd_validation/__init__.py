"""
What is wrong with a custom resource definition: each module tells the causes of its part, in the words of a server.

    structural   whether a schema tells the type of each value, and says so in one place only
    schemas      what else a schema may not say
    defaults     whether defaults are what their own schema asks for
    expressions  validation rules in CEL
    versions     its versions: schema, subresources, columns, fields for selectors
    names        what a kind may be called
    definition   a whole definition: what may be left out, names, versions, what may change

Pure: from decoded JSON to causes. What becomes of a good definition is up to `kinds` and `controllers`.
"""
