"""Simulate several replicas of an operator and their network, in virtual time."""
