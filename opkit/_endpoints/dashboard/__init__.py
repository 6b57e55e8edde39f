"""
Serve the web UI: one HTML document that reads the status API.

Styles and scripts are inlined, so there is no build step and no request to another host. All data is rendered as text,
never as markup.
"""
