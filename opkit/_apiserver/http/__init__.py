"""
The embedded API server: HTTP before the store.

    server       listens, authenticates, starts and stops            <- start here
    routes       from a URL to what it names
    requests     from a URL and a method to a call of the store, and its answer
    queries      what stands behind the question mark
    bodies       request bodies in JSON, YAML and protobuf
    json_text    JSON as a server reads it
    notices      warnings for the client
    protobuf     what Go programs send and ask for in protobuf
    views        what a client wants to see of an object: itself, a table, its metadata
    documents    what else kubectl asks for: discovery, OpenAPI, the rows of tables
    streams      one watch connection
    transports   how its events reach the client: as lines, or as messages over a WebSocket
    manifests    files of objects, applied in the right order
    state        the store in a file
    state_lock   one process for each state file
    embedded     all of these started as one, with a kubeconfig
"""
