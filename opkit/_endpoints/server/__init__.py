"""
Doors: how a running operator is reached from outside, by HTTP.

    address       where: `:8080`, `host:port`, `http://host:port/path`
    face          what is served there: routes, and what runs while they are open
    listeners     which faces share a port, and their opening and closing
    certificates  TLS from files, which are renewed
    lag           by how much the event loop is late, for whoever shows it
    while_used    what runs as long as anybody needs it

A new face (health, triggers, metrics, state) is made in the module that knows its subject, from an operator alone;
where it is served, with whom it shares a port, and when it is opened and closed is decided here. Every door is on
loopback unless a host is named.
"""
