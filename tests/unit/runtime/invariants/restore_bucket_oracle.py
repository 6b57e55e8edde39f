"""
Check which widget deletes a bucket, using only the history of the API server and of a storage service.

A record is opaque text here: the oracle only notes who writes, copies and removes it.
"""

import dataclasses
import math

from tests.unit.runtime.invariants.feature_oracle import uid_of
from tests.unit.runtime.invariants.oracle import is_going
from tests.unit.runtime.invariants.restore_clients import FLUX
from tests.unit.runtime.invariants.restore_oracle import QUIET_SECONDS, ClientOracle, annotations, key_of

RECORD = "opkit/external-bucket"
MARK = "opkit/owns-bucket"
EVENT_SECONDS = 0.5
"""How long after an action a kill can still lose its Event."""


def bucket_of(body):
    return body.get("status", {}).get("bucket")


@dataclasses.dataclass(eq=False)
class History:
    """Summarize what has happened to the widget with one UID."""

    key: str
    created_by: str
    bucket: str | None = None
    may_delete: set = dataclasses.field(default_factory=set)
    """The buckets to which it has ever had a right."""
    must_delete: set = dataclasses.field(default_factory=set)
    """The buckets to which it has a right that no client has removed."""
    has_lost_record: bool = False
    is_contested: bool = False
    """Whether another widget that is no evident copy had its bucket during its deletion."""
    needs_warning: bool = False
    may_lack_event: bool = False
    last_handled: float = -math.inf
    warnings: list = dataclasses.field(default_factory=list)

    def grant(self, bucket):
        self.may_delete.add(bucket)
        self.must_delete.add(bucket)


class BucketOracle(ClientOracle):
    """Follow the widgets of one cluster, and act as the service."""

    def __init__(self, world):
        super().__init__(world)
        self.buckets = {}  # the ID, by token
        self.histories = {}  # by UID
        self._recorded = {}  # the bucket to which a widget had a right, by its key and the operator's record

    def history_of(self, key):
        return self.histories[uid_of(self.objects[key])]

    # The service

    def create_bucket(self, uid, token):
        widget = self.histories[uid]
        bucket = f"bucket-{token[:8]}"
        self.log(f"{widget.key} creates {bucket}")
        self.require(not widget.may_delete, f"{widget.key} gets a second bucket")
        self.buckets[token] = bucket
        widget.grant(bucket)
        return bucket

    def find_bucket(self, token):
        return self.buckets.get(token)

    def delete_bucket(self, uid, bucket):
        if bucket not in self.buckets.values():
            return
        widget = self.histories[uid]
        widget.last_handled = self.world.now
        what = f"{widget.key} deletes {bucket}"
        self.log(what)
        self.buckets = {token: other for token, other in self.buckets.items() if other != bucket}
        self.require(bucket in widget.may_delete, f"{what} without a right")
        for other in self._other_holders(widget, bucket):
            is_needed = bucket in other.may_delete and not is_going(self.objects[other.key])
            self.require(not is_needed, f"{what}, which {other.key} still owns")
        if body := self.objects.get(widget.key):
            self._note_handled(widget, body)

    # The API server

    def on_commit(self, commit):
        writer = self._take_writer()
        body = self.world.store.kind_at(commit.key).preferred.decode(commit.record)
        if commit.key[1] == "events":
            self._on_event(body)
        elif commit.key[1] == "widgets" and commit.body is None:
            self._on_removal(writer, body)
        elif commit.key[1] == "widgets":
            self._on_write(writer, body)

    def interrupted(self, pod):
        for widget in self.histories.values():
            widget.may_lack_event |= self.world.now - widget.last_handled < EVENT_SECONDS

    def _on_event(self, event):
        widget = self.histories.get(event["involvedObject"].get("uid"))
        if widget and event["type"] == "Warning":
            self.log(f"{widget.key} gets the Warning {event['reason']}")
            widget.warnings.append(event["message"])

    def _on_write(self, writer, body):
        key = key_of(body)
        old = self.objects.get(key)
        record = annotations(body).get(RECORD)
        self.objects[key] = body
        self.log(f"{writer} {'updates' if old else 'creates'} {key}: {self._describe(body)}")
        widget = self.histories.setdefault(uid_of(body), History(key, writer))
        widget.bucket = bucket_of(body)
        if not old and (key, record) in self._recorded:  # the successor of an owner in this cluster
            widget.grant(self._recorded[key, record])
        if old and writer != "operator":
            self._on_edit(writer, widget, old, body)
        if widget.bucket and not record:
            widget.has_lost_record = True
        if widget.bucket and is_marked(body):
            widget.grant(widget.bucket)
        if writer == "operator" and record != annotations(old).get(RECORD):
            self._note_handled(widget, old)
            if widget.bucket in widget.must_delete:
                self._recorded[key, record] = widget.bucket
        self._note_contests()

    def _on_edit(self, writer, widget, old, new):
        loses_record = RECORD in annotations(old) and RECORD not in annotations(new)
        if loses_record or (is_marked(old) and not is_marked(new)):
            is_exposed = writer != FLUX or (loses_record and widget.created_by == "kubectl-create")
            self.require(is_exposed, f"Flux removes the record or the mark of {widget.key}")
            widget.must_delete.clear()

    def _on_removal(self, writer, body):
        widget = self.histories[uid_of(body)]
        del self.objects[widget.key]
        self.log(f"{writer} removes {widget.key}")
        if writer == "operator" and widget.bucket in widget.must_delete and not widget.is_contested:
            self.require(widget.bucket not in self.buckets.values(), f"{widget.key} leaves its own bucket behind")

    def _note_handled(self, widget, body):
        """Note that the operator has acted on the ID in a body, which needs a Warning if nothing explains that ID."""
        widget.last_handled = self.world.now
        if bucket_of(body) and RECORD not in annotations(body) and not is_marked(body):
            widget.needs_warning = True

    def _note_contests(self):
        for widget in [self.history_of(key) for key, body in self.objects.items() if is_going(body)]:
            for other in self._other_holders(widget, widget.bucket):
                widget.is_contested |= other.has_lost_record or widget.bucket in other.may_delete

    def _other_holders(self, widget, bucket):
        return [other for other in map(self.history_of, self.objects) if other is not widget and other.bucket == bucket]

    def _describe(self, body):
        parts = {
            "uid": uid_of(body)[:8],
            "terminating": is_going(body),
            "finalizer": bool(body["metadata"].get("finalizers")),
            "bucket": bucket_of(body),
            "mark": annotations(body).get(MARK, "")[:8],
            "record": annotations(body).get(RECORD),
        }
        return " ".join(f"{name}={value}" for name, value in parts.items() if value)

    def check_settled(self):
        """Check the state that the operator must reach without faults."""
        for key, body in self.objects.items():
            self.require(not is_going(body), f"the deletion of {key} hangs")
            self.require(body.get("status", {}).get("revision") == body["spec"]["revision"], f"{key} is not reconciled")
            self.require(RECORD in annotations(body), f"{key} has no record")
            self.require(not is_marked(body), f"{key} keeps its mark")
        for uid, widget in self.histories.items():
            self.require(self.world.now - widget.last_handled > QUIET_SECONDS, "the operator keeps writing")
            if widget.needs_warning and not widget.may_lack_event:
                is_warned = any(f"{MARK}={uid}" in message for message in widget.warnings)
                self.require(is_warned, f"{widget.key} gets no Warning about its missing record")


def is_marked(body):
    return annotations(body).get(MARK) == uid_of(body)
