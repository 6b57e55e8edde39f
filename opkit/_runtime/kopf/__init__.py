"""Host kopf handlers: run kopf itself in the operator's event loop, with its connection, Lease and shutdown."""
