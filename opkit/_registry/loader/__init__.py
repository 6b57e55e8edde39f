"""
Loading: handlers from files, folders and modules become a registry.

    commands      what stands on a command line becomes a registry    <- start here
    source_files  which files a path stands for, and whose a module is
    isolation     the modules of one load, kept apart from all others in `sys.modules`
    imported      what an operator consists of where a test has imported it already
    kopf_handlers what was registered with kopf instead
    refused       what an API server would refuse of the definitions of typed classes
    errors        an author's error as one line that names the author's own line

Tests load by the same means (`opkit.testing._sources`), and run modules again for a restart (`opkit.testing._rerun`).
"""

from __future__ import annotations

from opkit._registry.loader.arguments import forget_last, left_to_kopf, load, loaded_files
from opkit._registry.loader.crd_validation import checked_plan
from opkit._registry.loader.errors import LoadError

__all__ = ["LoadError", "checked_plan", "forget_last", "left_to_kopf", "load", "loaded_files"]
