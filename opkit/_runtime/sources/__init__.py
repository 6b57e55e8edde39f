"""
Sources: reasons for runs other than a change of the object itself.

    secondary       changes of other objects that concern primary ones
    reader          reads them for `secondary()`
    overlay         responses that are newer than the cache
    links           which secondary resources concern which controllers
    polling         outside state, fetched on a timer
    standing        the polled values that stood at an object's last run
"""
