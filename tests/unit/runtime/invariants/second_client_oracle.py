"""Check each stored write of the operator against invariant 7. The second client's entries all start with "user"."""

import contextlib
import copy
import dataclasses

import opkit
from tests.unit.runtime.invariants.oracle import Oracle, is_going, version
from tests.unit.runtime.invariants.second_client_handlers import CLEANUP, FINALIZER, value_at

SHARED_PATHS = {
    "spec": ["spec.entries", "spec.nested.entries", "spec.options"],
    "metadata": ["metadata.ownerReferences", "metadata.labels"],
    "status": ["status.entries", "status.nested.entries", "status.options"],
}
"""The lists and maps to which the handlers add their entry, by part of the object."""

PATHS = [path for paths in SHARED_PATHS.values() for path in paths]
PATHS += ["metadata.annotations", "metadata.finalizers", "status.conditions"]
MAPS = ("options", "labels", "annotations")


@dataclasses.dataclass
class Run:
    """Describe a handler call that has something to write."""

    body: dict
    name: str
    entry: str
    parts: list
    result: str
    """The key in `status.results` that only this call sets."""
    is_rejected: bool
    """Whether the call sets a status field to an invalid value."""


def name_of(item):
    return item if isinstance(item, str) else item.get("name") or item["type"]


def entries(body, path, prefix):
    """Return the names and values in a list or a map that start with a prefix. A list keeps its order."""
    value = value_at(body, path) or {}
    pairs = sorted(value.items()) if isinstance(value, dict) else [(name_of(item), item) for item in value]
    return [(name, item) for name, item in pairs if name.startswith(prefix)]


def _tasks_in(body, path):
    return {name for name, _ in entries(body, path, "operator")} - {CLEANUP}


def paths_without(body, entry, parts):
    return [path for part in parts for path in SHARED_PATHS[part] if entry not in dict(entries(body, path, entry))]


def ready_message(body):
    """Return the message of a condition Ready=True, or `None` without one."""
    ready = dict(entries(body, "status.conditions", "Ready")).get("Ready", {})
    return ready.get("message", "") if ready.get("status") == "True" else None


class SecondClientOracle(Oracle):
    """Follow a scenario in which two clients edit the same widgets."""

    def __init__(self, world):
        super().__init__(world)
        self.runs = []
        self._list_edits = []  # the widget's name, the path and the version of the second client's edits of lists
        self._read_before_removal = {}  # the last read before the finalizer's removal, by widget name
        self._last_task_write = {}  # the last version that added an entry of a task, by widget name
        self._status_conflict_at = None  # the time of the last 409 for a status
        self._status_retries = set()  # the reads that follow one, and so check nothing but the status

    @contextlib.contextmanager
    def request(self, pod, what):
        is_retry = what == "get owner" and self._status_conflict_at == self.world.now
        try:
            with super().request(pod, what) as request:
                yield request
        except opkit.Conflict:
            self._status_conflict_at = self.world.now if what == "write status" else None
            raise
        if is_retry:
            self._status_retries.update(self._last_read.values())

    def begin_run(self, body, entry):
        """Record a handler call, and return it unless its task is done."""
        body = copy.deepcopy(dict(body))
        name = body["metadata"]["name"]
        parts = body["spec"]["parts"]
        if not paths_without(body, entry, parts):
            self.log(f"a handler finds {entry} in {name} v{version(body)}")
            return None
        is_first = entry != CLEANUP and all(run.entry != entry for run in self.runs)
        run = Run(body, name, entry, parts, f"run-{len(self.runs)}", is_first and body["spec"]["isRejectedOnce"])
        self.runs.append(run)
        self.log(f"{run.result} adds {entry} to {parts} of {name} v{version(body)}; rejected: {run.is_rejected}")
        return run

    def _describe(self, body):
        return f"generation {body['metadata']['generation']}, Ready=True from {ready_message(body)}"

    def _on_widget(self, pod, name, old, new):
        changed = [path for path in [*PATHS, "status.results"] if value_at(old, path) != value_at(new, path)]
        self.log(f"    changed: {', '.join(changed)}")
        if pod is None:
            self._list_edits += [(name, path, version(new)) for path in changed if not path.endswith(MAPS)]
            return
        if any(_tasks_in(new, path) - _tasks_in(old, path) for path in PATHS):
            self._last_task_write[name] = version(new)
        self._check_nothing_undone(old, new)
        self._check_whole_spec(new)
        self._check_announcement(name, old, new)
        if is_going(new) and "metadata.finalizers" in changed:
            self._read_before_removal[name] = self._last_read[pod, name]

    def _check_nothing_undone(self, old, new):
        for path in PATHS:
            before = entries(old, path, "user")
            after = entries(new, path, "user")
            self.check(before == after, "7 (undone)", f"{path} changes from {before} to {after}")
            lost = dict(entries(old, path, "operator")).keys() - dict(entries(new, path, "operator")).keys()
            self.check(not lost, "7 (own entry)", f"{path} loses {sorted(lost)}")
        self.check(old["spec"]["task"] == new["spec"]["task"], "7 (undone)", "spec.task changes")

    def _check_whole_spec(self, body):
        names = {tuple(sorted(name for name, _ in entries(body, path, "operator"))) for path in SHARED_PATHS["spec"]}
        self.check(len(names) == 1, "7 (half a spec)", f"the spec's lists and maps differ: {sorted(names)}")

    def _check_announcement(self, name, old, new):
        runs = [run for run in self.runs if run.name == name and run.entry != CLEANUP]
        if ready_message(new) != ready_message(old):
            self._check_whole_status(new, "Ready=True", [run for run in runs if run.result == ready_message(new)])
        generation = value_at(new, "status.observedGeneration")
        if generation != value_at(old, "status.observedGeneration"):
            authors = [run for run in runs if run.body["metadata"]["generation"] == generation]
            self._check_whole_status(new, "observedGeneration", authors[-1:])

    def _check_whole_status(self, body, announcement, authors):
        for run in authors:
            missing = paths_without(body, run.entry, {"status"} & set(run.parts)) + ["status.size"] * run.is_rejected
            self.check(not missing, "7 (announced)", f"{announcement} of {run.result} is stored without {missing}")

    def _conflicts_too_late(self, name, path):
        """Return whether a path of a finalizer's patch met a conflict only after the finalizer's removal (rule 8.9)."""
        if name not in self._read_before_removal:
            return False
        run = [run for run in self.runs if run.name == name][-1]
        if self._last_task_write.get(name, 0) > version(run.body) and not path.endswith(MAPS):
            return True  # an earlier run's patch was still kept, and then no conflict repeats the cleanup
        outside_status = [shared for part in run.parts if part != "status" for shared in SHARED_PATHS[part]]
        stored_together = outside_status if path in outside_status else [path]
        conflicts = [
            edit_version
            for edited_name, edited_path, edit_version in self._list_edits
            if edited_name == name and edited_path in stored_together and edit_version > version(run.body)
        ]
        read = self._read_before_removal[name]
        if conflicts and path in outside_status and read in self._status_retries:
            return True
        return min(conflicts, default=0) > read[1]

    def missing_paths(self, name):
        """Return the lists and maps of a widget that lack the entry of its last task."""
        body = self.objects[name]
        entry = CLEANUP if is_going(body) else body["spec"]["task"]
        missing = paths_without(body, entry, body["spec"]["parts"])
        return [path for path in missing if not self._conflicts_too_late(name, path)]

    def is_stuck(self, name):
        body = self.objects[name]
        return is_going(body) and FINALIZER in body["metadata"]["finalizers"]

    def check_settled(self):
        """Check that each widget has the entries of its last task, and the result of every run."""
        for name, body in self.objects.items():
            missing = self.missing_paths(name)
            self.check(not missing, "7 (never arrives)", f"{name} lacks its last entry in {missing}")
            results = value_at(body, "status.results") or {}
            lost = [run.result for run in self.runs if run.name == name and run.result not in results]
            self.check(not lost, "3 (result)", f"{name} lacks the results of {lost}")
            self.check(not self.is_stuck(name), "5 (finalizer)", f"{name} keeps its finalizer")
