"""
Filters as values.

    expressions    what authors compose, with a decision that says who took it
    defaults       the filters that opkit brings

`opkit.filter` is the face that authors see. Pure: no event loop, no API client.
"""
