"""
Validate the arguments of `check_schema`, choose the variants, and confirm and report the findings.

A trial stops as soon as the operator is idle, so each new cause is confirmed by trials that wait longer.
"""

import contextlib
import fnmatch
import functools
import heapq
import importlib.util
import itertools
import json
import logging
import re
import sys
import traceback
import warnings
from collections.abc import Callable, Collection, Iterator

from opkit._apiserver.schemas import cel_rules
from opkit._apiserver.schemas.schema import Schema
from opkit._core.api.body import Raw
from opkit._core.api.patches import merged
from opkit._crd.type_caches import clear_type_caches
from opkit.errors import ApiError, OpkitError
from opkit.testing._callers import is_user_code
from opkit.testing._cluster.manifests import Manifests, read_manifests
from opkit.testing._cluster.state import MISSING, RandomValues, describe_unused, report_unused, snapshot
from opkit.testing._harness import Harness
from opkit.testing._schema_check.attempts import Attempts, Creation, NewTrial, create, learn_schedule
from opkit.testing._schema_check.comparisons import summary
from opkit.testing._schema_check.progress import Progress
from opkit.testing._schema_check.report import CHECKS, Finding, causes, format_report
from opkit.testing._schema_check.results import problem_of
from opkit.testing._schema_check.schedule import Schedule
from opkit.testing._schema_check.trial import Timing, Trial, Wait
from opkit.testing._schema_check.variants import (
    NAME,
    Path,
    Variant,
    changed,
    changes_ignored,
    declared_fields,
    declared_paths,
    value_at,
    variants_of,
    with_own_choices,
)

Replay = Callable[[int], contextlib.AbstractContextManager[tuple[Harness, Wait]]]
"""Opens a new cluster, and replays the test's steps there. The number selects other UIDs and times."""

# The runs that show which values are random. With fewer, a choice among a few values often looks constant.
_SAMPLES = 5
_MAX_CHILDREN = 100

# A StatefulSet's claim templates are immutable, so an operator that grows volumes leaves them as they are.
_NOT_COMPARED = ("status", "spec.volumeClaimTemplates")


def check_schema(replay: Replay, source: Manifests, ignore: Collection[str], allow: Collection[str], limit: int) -> str:
    """Run the check, and return the report. Raises `AssertionError` with the report if there are problems."""
    ignore = [re.sub(r"\[(\d+)]", r".\1", path) for path in ([ignore] if isinstance(ignore, str) else ignore)]
    allow = {allow} if isinstance(allow, str) else set(allow)
    if unknown := sorted(allow - CHECKS.keys()):
        raise ValueError(f"allow takes the names {', '.join(CHECKS)}, not {unknown[0]!r}")
    if not isinstance(limit, int) or limit < 1:
        raise ValueError(f"limit is the number of variants to try, and must be at least 1, not {limit!r}")

    seen_paths: set[str] = set()
    with _logged_errors() as logged:
        with replay(0) as (op, _):
            example, schema = _read_example(op, source)
            has_only_webhooks = not (op._plan.resources or op._plan.kopf_handlers)

        @contextlib.contextmanager
        def new_trial(timing: Timing, variation_seed: int) -> Iterator[Trial]:
            with replay(variation_seed) as (op, wait):
                read_state = functools.partial(snapshot, op.store, (*ignore, *_NOT_COMPARED), seen_paths=seen_paths)
                yield Trial(op, wait, example, logged, read_state, timing, progress)
            clear_type_caches()  # each replay defines the operator's classes again
            if op._remote_hosts:  # each variant could create something there
                raise ValueError(
                    f"check_schema stops, because a handler connects to {min(op._remote_hosts)}; mock that"
                )

        subject = f"{example['kind']} {example['metadata']['name']}"
        variants, left_out, untried = _choose_variants(example, schema, ignore, limit)
        progress = Progress(subject, len(variants))

        remarks: list[str] = []
        attempts, first = _try_example(new_trial, example, subject, has_only_webhooks)
        twins = _twins(example, schema, first) if "collision" not in allow else ()
        collisions = (finding for twin in twins for finding in attempts.add_second(twin))
        of_variants = _try_variants(attempts, variants, allow, remarks, progress)
        found = itertools.chain(first.findings, of_variants, collisions)
        findings = [finding for finding in found if finding.problem.check not in allow]

    if untried:
        remarks.insert(0, f"No valid value was found for {summary(untried)}; try an example that has it.")
    unused = _describe_unused(ignore, example, schema, seen_paths)
    remarks += unused
    if cel_rules.KEYWORD in json.dumps(schema.source) and importlib.util.find_spec("cel") is None:
        remarks.append("The CRD's CEL rules were skipped, and may reject these values; install opkit's extra `cel`.")
    if left_out:
        remarks.append(f"limit={limit} left out {left_out} of {limit + left_out} variants; raise it to try them all.")
    report = format_report(subject, len(variants), findings, remarks)
    if not all(finding.is_note for finding in findings):
        raise AssertionError(report)
    report_unused("check_schema", unused)
    if left_out:
        _warn_in_test(f"check_schema: {remarks[-1]}")
    return report


def _warn_in_test(message: str) -> None:
    """Issue a warning for the test's line, however many of the injector's hooks are between."""
    files = (frame.f_code.co_filename for frame, _ in traceback.walk_stack(sys._getframe()))
    warnings.warn(message, stacklevel=next((level for level, file in enumerate(files, 1) if is_user_code(file)), 1))


def _describe_unused(ignore: Collection[str], example: Raw, schema: Schema, seen_paths: set[str]) -> list[str]:
    """Describe the ignored paths that are neither in the schema, nor in the example, nor in any compared object."""
    declared = set(declared_paths(schema.source))

    def is_own_field(path: str) -> bool:
        without_indexes = re.sub(r"\.\d+", "", path)
        is_declared = any(fnmatch.fnmatchcase(without_indexes, pattern) for pattern in declared)
        return is_declared or changes_ignored(example, {}, [path])

    return describe_unused([path for path in ignore if not is_own_field(path)], seen_paths | declared)


def _read_example(op: Harness, source: Manifests) -> tuple[Raw, Schema]:
    """Return the example with its defaults and without what the server sets, and its schema."""
    try:
        manifests = read_manifests([source])
    except TypeError as error:
        raise TypeError(
            f"the example must be a manifest, as op.get() returns it, or a file's path: {source!r}"
        ) from error
    if len(manifests) != 1:
        raise ValueError(
            f"check_schema takes one example, not {len(manifests)}; create other objects with apply() first"
        )
    (manifest,) = manifests
    endpoint = op._names.endpoint_for(manifest)
    kind = endpoint.kind
    schema = endpoint.version.schema
    if kind.is_builtin or schema is None:
        raise ValueError(f"check_schema needs a custom resource with a schema, but {kind.kind} is built in")
    if op._guesses.is_placeholder(kind.qualified):
        raise ValueError(f"check_schema needs the schema of {kind.qualified}, but found no CRD; pass it as crds=")
    parts = list(declared_fields(schema.source).values()) or [schema.source]
    if all(part.get("x-kubernetes-preserve-unknown-fields") and not declared_fields(part) for part in parts):
        raise ValueError(f"check_schema needs a schema, but the CRD {kind.qualified} declares no fields; add them")
    meta = {
        key: manifest["metadata"][key] for key in ("name", "labels", "annotations") if manifest["metadata"].get(key)
    }
    if kind.namespaced:
        meta["namespace"] = manifest["metadata"].get("namespace") or "default"
    unknown: list[str] = []
    example = schema.complete(merged({**manifest, "metadata": meta}, {"status": None}), unknown)
    if unknown:
        raise ValueError(f"the example is invalid: the CRD {kind.qualified} has no field {', '.join(unknown)}")
    return merged(example, {"status": None}), schema  # the status may have a default


def _try_example(new_trial: NewTrial, example: Raw, subject: str, has_only_webhooks: bool) -> tuple[Attempts, Creation]:
    """Create the example twice, to learn what the variants are compared with. Raises an error if it does not work."""
    schedule = Schedule()
    try:
        first = create(new_trial, Timing(is_thorough=True, schedule=schedule), Variant(example))
        if first.result.has_timers and (schedule := learn_schedule(new_trial, example, schedule)):
            first = create(new_trial, Timing(is_thorough=True, schedule=schedule), Variant(example))
    except ApiError as error:
        raise ValueError(f"the example is invalid, so nothing can be checked: {error}") from None
    except OpkitError as error:
        finding = Finding(problem_of(error), "the example", "on creation or deletion")
        raise AssertionError(format_report(subject, 0, [finding], [])) from error
    result = first.result
    if result.error:
        raise AssertionError(format_report(subject, 0, first.findings, []))
    if not result.was_handled and not has_only_webhooks:
        raise ValueError("no handler was called for the example; check its values, its namespace and the filters")
    if decline_reason := _decline_reason(first):
        fix = "Before the check, create the objects and mocks that it needs"
        raise ValueError(f"the operator declines the example, so nothing can be checked: {decline_reason}. {fix}")

    quick = create(new_trial, Timing(is_thorough=False, schedule=schedule), Variant(example), variation_seed=1)
    outcomes = [
        (len(run.result.state), run.result.conditions, run.result.decline_reason, len(run.findings))
        for run in (first, quick)
    ]
    is_slow = outcomes[0] != outcomes[1]
    random_values = RandomValues()
    if not is_slow:
        random_values.learn([result.state], [quick.result.state])
    timing = Timing(is_thorough=is_slow, schedule=schedule)
    return Attempts(example, result, new_trial, timing, random_values), first


def _decline_reason(creation: Creation) -> str:
    result = creation.result
    if stated_reason := result.missing.text if result.missing else result.decline_reason:
        return stated_reason
    status, reason = result.conditions.get("Ready", (None, None))
    return f"Ready=False ({reason})" if status == "False" and not creation.changes else ""


def _choose_variants(
    example: Raw, schema: Schema, ignore: Collection[str], limit: int
) -> tuple[list[Variant], int, list[str]]:
    """Return the shallowest distinct valid variants, the number of the others, and the fields with no valid value."""
    seen = {hash(json.dumps(example, sort_keys=True))}
    untried: dict[Path, str] = {}
    tried: set[Path] = set()

    def valid_variants() -> Iterator[Variant]:
        for variant in variants_of(example, schema.source, lambda manifest: not schema.causes(manifest)):
            manifest = merged(schema.complete(variant.manifest, []), {"status": None})
            digest = hash(json.dumps(manifest, sort_keys=True))
            if digest in seen or changes_ignored(example, manifest, ignore):
                continue
            old_value = value_at(example, variant.path)
            if not schema.causes(manifest):
                seen.add(digest)
                tried.update(variant.path[:end] for end in range(1, len(variant.path) + 1))
                yield variant._replace(manifest=manifest, old_value=old_value)
            elif old_value is MISSING and value_at(example, variant.path[:-1]) is not MISSING:
                untried[variant.path] = variant.field

    chosen = heapq.nsmallest(limit, valid_variants(), key=lambda variant: max(len(variant.path), len(NAME)))
    return chosen, len(seen) - 1 - len(chosen), [field for path, field in untried.items() if path not in tried]


def _try_variants(
    attempts: Attempts, variants: list[Variant], allow: set[str], remarks: list[str], progress: Progress
) -> Iterator[Finding]:
    """Try each variant. A finding with a new cause must show again in thorough attempts."""
    findings: list[Finding] = []
    declined: list[Variant] = []
    counting_fields = set()
    for index, variant in enumerate(variants):
        progress.tried = index
        if variant.path in counting_fields and type(variant.value) is int and variant.value > _MAX_CHILDREN:
            remarks.append(f"{variant} was not tried, because that field changes the number of children.")
            continue
        creation, found = attempts.vary(variant)
        if creation and len(creation.result.state) > len(attempts.reference.state):
            counting_fields.add(variant.path)
        if checks := {check for check, _ in causes(found) - causes(findings)} - allow:
            creation, found = attempts.thorough(variant, _SAMPLES if checks & {"edit", "rollback"} else 0).vary(variant)
        if not found and attempts.reference.was_handled and not attempts.is_applied(variant, creation):
            declined.append(variant)
        findings += found
        yield from found
    progress.tried = len(variants)
    if declined:
        remarks.append(f"Not compared, because the operator declined them or wrote nothing: {summary(declined)}.")


def _twins(example: Raw, schema: Schema, first: Creation) -> Iterator[Variant]:
    """Yield the example under another valid name, and in another namespace."""
    name = example["metadata"]["name"]
    fields = {key: example[key] for key in declared_fields(schema.source) if key in example}
    child_names = {change.key.name for change in first.changes if not change.path} - {name}
    distinct = example | with_own_choices(fields, child_names)
    example = example if schema.causes(distinct) else distinct
    for other in ("second", f"{name}2", f"{name[:-1]}x"):
        if other != name and not schema.causes(manifest := changed(example, NAME, other)):
            yield Variant(manifest, NAME, other)
            break
    if namespace := example["metadata"].get("namespace"):
        path = ("metadata", "namespace")
        other = "second" if namespace != "second" else "third"
        yield Variant(changed(example, path, other), path, other)


@contextlib.contextmanager
def _logged_errors() -> Iterator[list[BaseException]]:
    """Collect the exceptions that opkit and kopf log in a block, and keep hundreds of runs out of the test's log."""
    errors: list[BaseException] = []

    class Collector(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            error = record.exc_info[1] if record.exc_info else None
            if error and record.name.startswith(("opkit", "kopf")) and not is_user_code(record.pathname):
                errors.append(error)

    root = logging.getLogger()
    handlers = root.handlers
    root.handlers = [Collector()]
    try:
        yield errors
    finally:
        root.handlers = handlers
