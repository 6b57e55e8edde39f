"""Define the error of a run whose patch the API server has accepted, but has not stored in full (rule 7.40)."""

from collections.abc import Collection

from opkit._core.api.resource import Resource
from opkit._core.reconcile.report import Outcome, Report
from opkit.errors import OpkitError


class FieldsDropped(OpkitError):
    """Report that the schema of a kind lacks fields that a handler has set."""

    @classmethod
    def of(cls, resource: Resource, fields: Collection[str]) -> FieldsDropped:
        return cls(
            f"the API server drops {', '.join(sorted(fields))} from {resource.kind_name}, whose schema has no such "
            "field. Correct the handler, or add the field to each version of the CRD"
        )


def counts_as_success(report: Report) -> bool:
    """
    Return whether a run is scheduled as a successful one.

    A retry would lose the same fields again, and a handler that misses its ID would create another resource each time.
    """
    return report.outcome is Outcome.SUCCESS or isinstance(report.error, FieldsDropped)
