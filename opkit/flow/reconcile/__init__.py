"""
Reconcile: one run of one object, from the newest body to what follows from it.

    reconciler      finalizers, then the handler -> report
    finalizers      attached before the handler, removed when their own handlers have succeeded
    foreign_finalizers  those of other installations and of renamed functions
    results         report -> patches, log lines, and what the policy says
    failures        the Events by which opkit tells that an object fails
    policy          where retries are decided: report -> the request that comes next
"""
