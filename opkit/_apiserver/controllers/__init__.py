"""
Simulate the built-in controllers for CRD establishment, garbage collection and namespace deletion.

They run synchronously after each write and make separate writes, so clients see the usual events in a deterministic
order.
"""
