"""
Provide the programs that are compared.

Most handlers only call `observing.observe`. Those of the `work` benchmark write to the server: `opkit_work`,
`kopf_work`, `controller_runtime` and `josdk`.
"""
