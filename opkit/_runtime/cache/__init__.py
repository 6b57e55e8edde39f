"""
The informer: where a body enters. From the watch streams of the API server to changes worth a run.

    stream          one watch, kept alive: (kind, scope, selector) -> batches of events, with marks around each list
    portion         what is kept of the objects, if other replicas have the rest
    partial_stream  a stream of such a portion
    store           the last body of each object; turns events into additions, updates and deletions
    progress        which scopes are listed, and how far their watches have come
    bodies          what the store keeps of them, packed unless it is in use
    view            what one controller's selector shows of a store
    sieve           where filters are asked: a change is accepted, or refused by a filter that is named

Knows neither queues nor handlers.
"""
