"""
Handlers: how a function of the author is called, whatever it is for.

    values          what such a function is handed: `Patch`, `Memo`, `Stopping` and the rest
    source          where the arguments of a function come from, each made when it is asked for
    run             one run of a handler for one object, and what that adds to them
    invoker         binds arguments and calls: async in the loop, plain in threads
    threads         the pool for plain functions, and the way from a thread into the loop
    calls           the requests that a function has begun: a forgotten `await` is noticed
    forks           where children end that such a function has forked
    runtime         what the rooms of all resources share
"""
