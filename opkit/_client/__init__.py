"""
The cluster, as the rest of opkit sees it: a small protocol, the names of resources, bodies of objects.

    resource      what a resource is, and how an author names one
    resolution    the error for a name that does not resolve
    selector      label and field selectors, parsed and matched
    body          bodies: raw dicts inside, copies with shortcuts for handlers
    merging       merge patches: what one would change
    quantities    numbers with units, like 2Gi
    protocol      what opkit asks of an API server

and the protocol over a real server (over a simulated one, it is in `opkit._apiserver.cluster`):

    remote        the protocol over HTTP: reads, writes, lists, watches
    connection    authenticated requests: when to log in again, and what to try again
    retries       which requests are safe to send again
    sessions      connections, one for each of the credentials in use
    transport     HTTP requests with aiohttp: TLS, proxies and timeouts
    keepalive     TCP keepalive options
    server_warnings  the log of `Warning` headers
    fence         whether a write may leave this process
    answers       refusals and broken connections, in opkit's words
    decoding      from bytes to values
    undecodable   stubs for objects that can't be decoded
    managed_fields  the same of objects, without the record of who has set what
    listing       from the bytes of a list to its objects, while they arrive
    kopf_adapter  watches, lists and login handlers through kopf's private API
    kopf_logins   credentials from login handlers and from kopf's built-in logins
    kopf_settings  warnings about fields of `settings.kopf` that have no effect
    scanning      the resources of one API group
    discovery     what is served of what is asked for, while it changes
    namespaces    which namespaces are meant, while they come and go
    resumable_watch  the watches of CRDs and namespaces, across reconnections
    secret_errors  API errors without the data of Secrets
    placeholder    absent maps of a body, which a write adds
    namespace_patterns  how an author writes which are meant
    pacing        how long to wait before something that has ended is asked for again
    access       whether the server would allow a request
    permissions   what a 403 wants: the rule to add to a Role
    clients       other libraries' clients for handlers, with the operator's credentials
    client_pools  the connection pools of those clients
    client_writes  the writes of those clients, parsed from their requests
    credentials   where they come from, and when they are asked for again
"""
