"""
Generate the manifests and the Dockerfile of an operator from its handlers. No API server is contacted.

Start reading in `rules`, which derives the RBAC permissions, and in `manifests`, which arranges all objects in files.
"""
