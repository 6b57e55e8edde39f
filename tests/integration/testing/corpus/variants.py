"""Select the seeded bug or its correct twin.

The injector reloads this module for each test, provided that `cases.py` does not import it.
"""

import os

SEEDED = os.environ["CORPUS_VARIANT"] == "seeded"
