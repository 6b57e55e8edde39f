"""Decide when each reconcile is due, and with which priority. The work queue then keeps that order."""
