"""Run an event loop, its threads and the wall clock in virtual time, and refuse real sleeps and sockets."""
