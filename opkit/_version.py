"""Define opkit's version. The package's metadata is read from here too."""

__version__ = "0.7.0"
