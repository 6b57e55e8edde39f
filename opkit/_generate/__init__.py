"""
Generate the files that deploy an operator, and those of a new project. No API server is contacted.

Start reading in `rbac/rules.py`, which derives the permissions, and in `manifests/manifests.py`, which arranges all
objects in files.
"""
