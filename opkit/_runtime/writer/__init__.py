"""
The writer: the one door to the API server.

    writer          where a write is guarded: the lead, needless patches, the identity of the object, echoes
    fences          what ties a patch to one very object, and an answer to its write
    ownership       creates and applies of children
    field_managers  field manager names, and our entries in managedFields
    delivery        patches that arrive, whatever becomes of their definition meanwhile
    finalizer_list  finalizers put on objects and taken off, beside those of others
    event           what is told of an object, within the server's limits
    event_series    which events are one, and which are too many
    event_backlog   which of them are to be written, and when
    event_recorder  writes them in the background
"""
