"""
What is kept, as in etcd: objects by kind and key, each state with a version, and who is told of it.

    records      one state of one object as JSON text; one change of one object
    shards       a part of the objects, by their hashes
    watchers     what a list or a watch selects; a watch's bounded buffer
    collection   the objects of one kind: in order, with their history and their watchers
    pages        lists in pages, and their continuation tokens
    storage      all collections under one counter of versions; whoever subscribes hears of each change

Knows no kinds, no rules and no requests: a kind is a key here.
"""
