"""
Trigger reconciles for reasons other than a change of the object itself: changed secondary objects and poll results.
"""
