"""
The state of a running operator, for those who look at it from outside: `opkit status`, `opkit explain`, a page.

What there is to see, as plain data that can be JSON:

    state         all of it, for one operator; what `settings.page` hides is hidden here
    controllers   each controller, with what runs and waits for it at one moment
    overview      the operator, its controllers, streams and polls in numbers
    recent        rates and durations of the last minutes, from counters that only grow
    objects       pages of objects, by state
    failures      what is wrong, with the objects that fail for it
    explained     one object: why it runs, or does not
    told          the decisions about it as sentences
    words         numbers, times, tables and reasons as a person reads them

and how it is reached:

    face          the JSON API
    guard         who may ask: names of this host, tokens
    reviews       the API server is asked who may, if that is wanted
    sessions      browsers that have signed in with a token
    feed          server-sent events
    local_socket  the same API for the same user on this machine, without an option
    sockets       where those sockets are, for both sides

Everything is read in the loop's thread, and nothing is changed. No body of an object is shown, nor its labels and
annotations. Nobody who looks costs an operator more than a few milliseconds, however many objects it has.
"""
