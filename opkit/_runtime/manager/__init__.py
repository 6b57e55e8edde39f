"""
The assembly: everything connected, with the order of start and stop.

    assembly        start and stop of an operator   <- start reading here
    watches         which resources and streams there are at this moment
    gates           first runs wait until their secondary objects are known
    activities      startup, shutdown and probe handlers
    leading         what follows when the lead is gained, in doubt, or lost
    portions        what a replica keeps of the objects, if it does not keep those of the others
    sharing         how objects change hands between replicas
    stopping        the one stop, and what is left of its grace
"""
