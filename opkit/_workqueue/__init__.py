"""
The work queue: which object is reconciled next, and when.

    requests        what waits, and how two requests for one object become one
    queue           one waiting request per object, due times; the protocol for a queue of an author's own
    backlog         a queue that several processes share: its protocol, and what it holds
    outbox          what is on its way there
    exchange        this process and that queue: connected, fetching, holding on to what runs here
    backed_queue    the queue of a controller, as a part of it
    coordinator     slot and lock together, fair turns, put-back by outcome

Knows neither Kubernetes nor handlers.
"""
