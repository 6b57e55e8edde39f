"""Trigger runs from sources other than the object itself: secondary objects and polls."""
