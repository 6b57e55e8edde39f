"""Let handlers await sockets, subprocesses and threads, while the virtual clock stands still."""
