"""Answer the HTTP requests of kopf and of handlers' own API clients from the simulated cluster, without sockets."""
