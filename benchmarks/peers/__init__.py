"""
Provide the programs that are compared.

Most handlers only call `observing.observe`. Those of the `work` and `steady` benchmarks write to the server:
`opkit_work`, `opkit_steady` and its variants, `kopf_work`, `controller_runtime` and `josdk`.
"""
