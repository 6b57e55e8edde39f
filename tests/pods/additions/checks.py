"""Add a webhook that every write of a Shop has to pass."""

import opkit


@opkit.validate("shops.v1.example.com")
def check(spec):
    if spec.get("replicas") == 13:
        raise opkit.Denied("13 is unlucky")
