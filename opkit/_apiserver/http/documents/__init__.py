"""Build the derived API responses: discovery, OpenAPI, tables and the scale subresource."""
