"""Fake a service that issues access keys. Both a case and its test import this module."""

keys = {}


def issue(account, key):
    keys.setdefault(account, set()).add(key)


def revoke(account, key):
    keys.get(account, set()).discard(key)


def list_keys(account):
    return sorted(keys.get(account, ()))
