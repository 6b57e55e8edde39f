"""Declare the requests that the kopf handlers send with their own client, without changing their files."""

import opkit

opkit.rbac("configmaps", verbs=["create", "get", "patch"])
