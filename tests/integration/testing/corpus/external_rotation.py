"""Rotate an account's access key when its revision changes.

The bug revokes only the key that the Secret named before the write, so a kill after the write leaves that key valid.
"""

import base64

import fake_iam
from manifests import secret
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "accounts")
async def reconcile(account, name, spec, cluster):
    key = f"{name}-{spec['revision']}"
    stored = await cluster.get("secrets", name, missing_ok=True)
    previous = [base64.b64decode(stored["data"]["key"]).decode()] if stored else []
    fake_iam.issue(name, key)
    await cluster.apply(secret(name, key=key), owner=account, force=True)
    for other in previous if SEEDED else fake_iam.list_keys(name):
        if other != key:
            fake_iam.revoke(name, other)
