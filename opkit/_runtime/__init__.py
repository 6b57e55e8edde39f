"""
The flow: the way of an object from the API server to the author's function and back. One folder per step.

    informer       a body enters: streams, the store of last bodies, selectors, filters     <- start reading here
    workqueue      what is due next: requests, the queue, the coordinator
    reconcile      one run: finalizers, the call, patches, the retry policy
    writer         the one door to the API server, where writes are guarded

What these use:

    handlers       how a function of the author is called, whatever it is for
    arguments      what handlers may ask for beyond their object
    leadership     whether this process is the one that works
    observe        what happened, told to whoever looks

How they are connected:

    controller     the rooms of one controller, and of one resource
    sources        reasons for runs other than a change of the object itself
    assembly       which resources there are at this moment, start and stop

Each folder imports those below it, as `setup.cfg` lists them, and none above. The picture is in docs/architecture.md.
"""
