"""
Observing: what happened, told to whoever looks. Nothing here changes what happens.

    report          what a call and a run amount to, as values
    observer        who is told; one fan-out for the journal, tests, tools and metrics
    meters          what has been counted, as plain numbers
    journal         for each object, the last decisions and why they were taken
    loop_detector   handlers that wake themselves up by their own writes
"""
