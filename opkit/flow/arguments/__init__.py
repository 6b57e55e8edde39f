"""
Arguments: what handlers may ask for beyond their object.

    cluster             the API server, for async handlers
    blocking_cluster    the same for handlers in threads
    manifests           owner references and `stringData` in what handlers send
    secondaries         the `secondary` argument
    tools               what a controller gives to its handlers: the API, other runs, Events, secondary objects
"""
