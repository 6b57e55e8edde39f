"""
Generate a Helm chart from the code that builds the other manifests.

`templates.py` runs that code with placeholders for the release's names, once for each combination of the values that
change the manifests' structure. `merging.py` turns the results into one template with conditions.
"""
