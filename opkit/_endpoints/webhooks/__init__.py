"""
Serve admission and conversion webhooks over HTTPS, and manage the certificates of `--webhook-certs auto`.

On Linux, nothing here needs a writable directory: generated certificates reach OpenSSL through a file in memory.
"""
