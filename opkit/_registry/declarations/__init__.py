"""
Declarations: what an author's module says, kept as it was said.

    declarations   the values that decorators make
    arguments      all names that a function may ask for
    signature      what a function asks for by the names of its parameters
    typed          annotations that ask for types of the author's
    annotations    which annotations ask for a client of another library

Never judges: the compiler does.
"""
