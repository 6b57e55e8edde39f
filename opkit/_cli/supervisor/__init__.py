"""
Processes: `opkit run --processes N`, several processes of one operator on one machine.

Each of them is a replica that has a part of the objects, as on several machines. Beyond that there is one parent, which
runs no code of the author's: it starts them, and shows them to the outside as one.

    parent       all that runs in it
    supervisor   starts the processes, starts them again, and ends with them     <- start reading here
    child        one process, as the parent has it
    link         what goes between the two
    membership   whether a process is one of several
    member       what it knows of that
    answers      what it tells the parent
    shown        the faces of all as one: health, metrics, triggers, state
    merging      answers of several as one
    series       the same for metrics

There is a socket between the parent and each process. At its end each of them knows that the other one is gone.
"""
