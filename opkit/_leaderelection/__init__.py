"""
Leases: who works, if there are several replicas.

    record      what a Lease says of its holder
    notes       what replicas tell each other beside that
    map         who has which part of the objects
    state       what a process may do, in one word
    elector     requests and standings: the values between deciding and doing
    witness     what is seen of one Lease, and when it is free
    claim       what we have written into it, and for how long we may work on that
    keeper      takes one Lease, keeps it, and knows when it is lost   <- start reading here
    ring        several members, each with its own part
    roster      who is there, and who has what by the newest map
    scribe      writes the next map, when it is needed
    burials     empties and deletes the Leases of members that are gone
    campaign    carries out what is decided, over a connection
    loops       where that happens: in a thread of its own
    whereabouts what others know this process by
    rights      whether it may take part
    overview    all that for people who look on
    admission   a policy by which the API server refuses those who have no Lease
    trial       whether that policy lets the right process write

Whoever decides is pure: told the time and what the API server says, it neither waits nor sends anything. Only
`campaign`, `loops`, `rights` and `trial` do.
"""
