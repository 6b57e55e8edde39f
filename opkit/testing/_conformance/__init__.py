"""
Provide the conformance test suites for custom work queues, both in-process ones and ones shared between processes.
"""
