"""
A cluster in memory: a store that keeps the rules of a real API server, and what is built right on it.

A write goes down this list to the commit in storage, and up again to the controllers:

    cluster      `opkit._core.api.protocol.ClusterApi` over the store
    topology     what is served of what an operator asks for
    store        the face: get, list, create, replace, patch, apply, delete, watch      <- start here
    controllers  what a cluster does on its own after a write: kinds that come and go, garbage collection
    writes       the requests that change something, each as one step: create, update, apply, delete
    admission    a whole body on its way in: read, completed and checked
    merging      what becomes of an object by a patch or an apply, and who owns which fields
    rules        what built-in kinds allow
    definition_rules  what is wrong with a custom resource definition
    kinds        what a kind is, which are always there, which are defined
    schemas      what a definition's schema does to objects: pruning, defaults, checks
    builtins     what built-in kinds are made of, and how their values are read
    storage      objects by kind, with versions, history and watchers, as in etcd
    errors       refusals, with the status codes and reasons of a real server
    names        what may be a name, a label or a part of a path
    faults       what goes wrong on demand, for tests
    wakeup       how a watcher wakes the one who reads it

Each imports only what stands below it. Everything but `cluster` and its `wakeup` is pure: no event loop, no clock, no
randomness of its own, and no I/O except for the table of types, which is a file of the package. Each write is one
synchronous step in which the version is assigned, the object stored, the history extended and the watchers told.
"""
