"""Define the error of a run that could not read whose an external resource is."""

from opkit.errors import OutcomeUnknown


class MissingEvidence(OutcomeUnknown):
    """Report that the other objects of a kind could not be listed. Even a delete handler is retried until they are."""
