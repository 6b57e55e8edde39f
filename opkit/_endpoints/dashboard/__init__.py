"""
The page: what a running operator does, for people with a browser.

One document over the JSON API of `opkit.state`, with its style and its scripts in it: nothing is built, and nothing is
asked of another host. Everything that it shows is text.

    document    the files of this folder as one
    face        where it is served, beside the API
"""
