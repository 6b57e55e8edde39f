"""Check a mock outside the test's module."""


def check_records(dns):
    assert dns.create.call_count == 1
    assert dns.delete.call_count == 1
