"""
Implement the `ClusterApi` protocol over HTTP.

This package handles authentication, request retries, API discovery, lists and watches. It also configures the
third-party clients that handlers can request.
"""
