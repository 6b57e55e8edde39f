"""Define the conformance tests for implementations of `opkit.queue.Queue`."""

import random

from opkit._core.reconcile.triggers import Trigger
from opkit._workqueue.queue import Added, Queue
from opkit._workqueue.requests import Request

_MODIFIED = frozenset({Trigger.MODIFIED})
_RETRY = frozenset({Trigger.RETRY})


def request(key: str, due: float = 0.0, *, generation: int | None = None, attempt: int = 1) -> Request:
    """Build a reconcile request for the object `key`. With `attempt` above 1, it is a retry."""
    triggers = _RETRY if attempt > 1 else _MODIFIED
    return Request(key, due, triggers, generation=generation, attempt=attempt)


class QueueConformance:
    """
    Test a custom in-process queue against the `Queue` protocol.

    Subclass it in a pytest file and implement `make_queue`. Each inherited test checks one guarantee.

    ```python
    from opkit.queue import InMemoryQueue
    from opkit.testing import QueueConformance


    class TestInMemoryQueue(QueueConformance):
        def make_queue(self):
            return InMemoryQueue()
    ```
    """

    def make_queue(self) -> Queue:
        """Return a new, empty, open queue."""
        raise TypeError(f"{type(self).__name__} must implement make_queue()")

    def test_nothing_comes_out_of_an_empty_queue(self) -> None:
        """Check that an empty queue returns no reconcile request and no due time."""
        queue = self.make_queue()
        assert queue.take(1e9) is None
        assert queue.next_due() is None
        assert len(queue) == 0

    def test_a_request_comes_out_once_and_not_before_its_time(self) -> None:
        """Check that a reconcile request is dequeued exactly once, and not before it is due."""
        queue = self.make_queue()
        assert queue.add(request("a", 5.0)) is Added.SCHEDULED
        assert queue.next_due() == 5.0
        assert queue.take(4.9) is None
        taken = queue.take(5.0)
        assert taken is not None
        assert taken.key == "a"
        assert queue.take(1e9) is None
        assert len(queue) == 0

    def test_one_request_waits_for_a_key(self) -> None:
        """
        Check that reconcile requests for one object merge to the earlier due time, and that `add` reports which was
        earlier.
        """
        queue = self.make_queue()
        queue.add(request("a", 5.0))
        assert queue.add(request("a", 9.0)) is Added.MERGED
        assert queue.add(request("a", 1.0)) is Added.MERGED_EARLIER
        assert len(queue) == 1
        taken = queue.take(1.0)
        assert taken is not None
        assert queue.take(1e9) is None

    def test_a_new_generation_starts_afresh(self) -> None:
        """Check that a request for a new generation of an object resets its retry count and cancels its backoff."""
        queue = self.make_queue()
        queue.add(request("a", 60.0, generation=1, attempt=4))
        queue.add(request("a", 0.0, generation=2))
        taken = queue.take(0.0)
        assert taken is not None
        assert taken.attempt == 1

    def test_a_backoff_is_overtaken_once(self) -> None:
        """
        Check that during an object's retry backoff, only the first change of the same generation is dequeued early.
        """
        queue = self.make_queue()
        queue.add(request("a", 60.0, generation=1, attempt=4))
        queue.add(request("a", 0.0, generation=1))
        taken = queue.take(0.0)
        assert taken is not None
        assert (taken.attempt, taken.retry_due) == (4, 60.0)
        taken.due, taken.triggers, taken.entry, taken.retry_due = 60.0, _RETRY, None, None
        queue.add(taken)
        queue.add(request("a", 1.0, generation=1))
        assert queue.take(59.9) is None
        assert queue.take(60.0) is not None

    def test_a_held_key_is_kept_and_let_go(self) -> None:
        """
        Check that reconcile requests for an object blocked by `hold` are merged, and are dequeued once after `release`.
        """
        queue = self.make_queue()
        queue.hold("a")
        queue.add(request("a", 0.0))
        queue.add(request("b", 1.0))
        for number in range(100):
            queue.add(request("a", float(number)))
        taken = queue.take(1e9)
        assert taken is not None
        assert taken.key == "b"
        assert queue.take(1e9) is None
        assert queue.next_due() is None
        queue.release("a")
        taken = queue.take(0.0)
        assert taken is not None
        assert taken.key == "a"
        assert queue.take(1e9) is None

    def test_a_request_is_held_that_waited_before(self) -> None:
        """Check that `hold` also blocks a reconcile request that is already queued."""
        queue = self.make_queue()
        queue.add(request("a"))
        queue.hold("a")
        assert queue.take(1e9) is None
        assert queue.get("a") is not None
        queue.release("a")
        assert queue.take(1e9) is not None

    def test_a_cancelled_request_is_gone(self) -> None:
        """Check that `cancel` removes an object's reconcile request from the queue and returns it."""
        queue = self.make_queue()
        queue.add(request("a"))
        cancelled = queue.cancel("a")
        assert cancelled is not None
        assert cancelled.key == "a"
        assert queue.cancel("a") is None
        assert queue.take(1e9) is None
        assert list(queue.waiting()) == []

    def test_a_closed_queue_refuses(self) -> None:
        """Check that a closed queue keeps its reconcile requests, and rejects new ones until it is reopened."""
        queue = self.make_queue()
        queue.add(request("a"))
        queue.close()
        assert queue.add(request("b")) is Added.REFUSED
        assert len(queue) == 1
        queue.open()
        assert queue.add(request("b")) is Added.SCHEDULED

    def test_clearing_leaves_the_holds(self) -> None:
        """Check that `clear` removes all reconcile requests, and that objects blocked by `hold` stay blocked."""
        queue = self.make_queue()
        queue.hold("a")
        queue.add(request("a"))
        queue.clear()
        assert len(queue) == 0
        queue.add(request("a"))
        assert queue.take(1e9) is None

    def test_nothing_is_lost_or_doubled(self) -> None:
        """Check that random sequences of queue operations never lose or duplicate a reconcile request."""
        for seed in range(20):
            self._check_history(random.Random(seed))

    def _check_history(self, rng: random.Random) -> None:
        queue = self.make_queue()
        waiting: set[str] = set()
        held: set[str] = set()
        for step in range(300):
            key = f"k{rng.randrange(12)}"
            what = rng.choice(("add", "add", "add", "hold", "release", "cancel", "take", "take"))
            if what == "add":
                queue.add(request(key, step + rng.randrange(10)))
                waiting.add(key)
            elif what == "hold":
                queue.hold(key)
                held.add(key)
            elif what == "release":
                queue.release(key)
                held.discard(key)
            elif what == "cancel":
                assert (queue.cancel(key) is not None) is (key in waiting)
                waiting.discard(key)
            elif (taken := queue.take(float(step))) is not None:
                assert taken.key in waiting - held
                assert taken.due <= step
                waiting.discard(taken.key)
            assert len(queue) == len(waiting)
        for key in sorted(held):
            queue.release(key)
        left = [taken.key for taken in iter(lambda: queue.take(1e9), None)]
        assert sorted(left) == sorted(waiting)
