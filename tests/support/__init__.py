"""Helpers that several tiers share."""

from pathlib import Path

ROOT = Path(__file__).parents[2]
