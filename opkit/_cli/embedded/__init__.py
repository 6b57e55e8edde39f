"""Run the embedded API server for `opkit run --embedded`, `opkit dev` and `opkit apiserver`."""
