"""
The requests that change something. Each is one step: it is refused and changes nothing, or commits once.

    options   how a write and a deletion are asked for
    stamps    times, UIDs and the ends of generated names
    backend   what a write works on: storage, the kinds that are served, stamps
    update    replace and patch an object
    create    create an object
    apply     server-side apply, which is one of these two
    delete    delete an object, or mark it for deletion
    evict     evict a Pod
    payloads  decode a body that comes without HTTP
"""

from opkit._apiserver.writes.options import DeleteOptions, Options

__all__ = ["DeleteOptions", "Options"]
