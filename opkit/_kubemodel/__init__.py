"""
Describe how kube-apiserver decodes, defaults, prunes and merges objects.

Operators in production rely on this package: the writer skips an apply if these rules say that it would change nothing,
so a wrong default can lose a write. Add only what a real server does. The simulated server uses the same rules, and
keeps its own choices, such as the addresses and ports that it allocates, in `opkit._apiserver`.

Run these tests against a real server after a change:

- `tests/e2e/kube/test_no_op_applies.py` sends each skipped apply, and checks that it changes nothing.
- `tests/e2e/kube/test_builtin_types.py` compares `types.json` with the server's types.
- `tests/integration/behaviour` expects the same results from both servers, above all in `test_builtin_defaults.py`,
  `test_builtin_merging.py`, `test_builtin_values.py` and `test_schema.py`.
"""
