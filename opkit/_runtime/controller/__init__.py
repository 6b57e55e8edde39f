"""
Controllers: the rooms of the steps, connected for one resource.

    controller      one controller: sieve, queue, reconciler, results
    lanes           its queue, and objects that are read for one run
    delete_lane     what a controller's delete handler is still to be told
    served_resource one resource of the server, with the rooms of all its controllers
    kind            what all versions of a resource share: lock, journal, memos
    naming          who is served together: all who name a resource in the same way
    leaving         finalizers of ours on objects that have left every selector
"""
