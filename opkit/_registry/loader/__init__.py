"""Load handlers from files, directories and modules into a registry."""

from opkit._registry.loader.arguments import forget_last, load, loaded_files
from opkit._registry.loader.errors import LoadError

__all__ = ["LoadError", "forget_last", "load", "loaded_files"]
