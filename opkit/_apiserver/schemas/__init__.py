"""
Structural schemas at work: what a definition's schema does to the objects of its kind.

    patterns     regular expressions as Go reads them
    formats      what `format` asks of a text
    numbers      bounds and factors, and how numbers are kept
    checks       whether a value is what a schema asks for
    cel_rules    validation rules in CEL, where the library for them is installed
    structure    which fields there are: pruning, defaults, sets and maps, embedded objects
    schema       one version's schema, as the rest of the simulation uses it

Pure: from decoded JSON to decoded JSON or causes. Facts about Kubernetes come from kube-apiserver 1.37.
"""
