"""Tests that only `.ci/released-tests` runs, in a tree that has the last release's manual."""
