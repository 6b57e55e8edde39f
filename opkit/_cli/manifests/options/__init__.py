"""Declare the options with which an operator is deployed, and read them from the command line and the project."""
