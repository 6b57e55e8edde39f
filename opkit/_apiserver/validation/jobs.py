"""Validate Jobs and the Job templates of CronJobs."""

import re
from collections.abc import Mapping

from opkit._apiserver.errors import bad_value, duplicate, required
from opkit._apiserver.validation import pods, scheduling
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    repeats,
    unsupported,
)
from opkit._core.api.body import Raw
from opkit._core.api.names import dns_label_problems

_MANY_INDEXES = 100_000


def _job(job: Raw, at: str, found: Found) -> None:
    """Validate a Job's selector. Job templates have none yet, because it is generated when the Job is created."""
    spec = job["spec"]
    if spec.get("selector") is None:
        found.append(required(f"{at}spec.selector"))
    labels = spec["template"]["metadata"].get("labels", {})
    if spec.get("selector") is None or not scheduling.matches(spec["selector"], labels):
        message = "`selector` does not match template `labels`"
        found.append(bad_value(f"{at}spec.template.metadata.labels", labels or None, message))
    if spec["completionMode"] == "Indexed" and spec.get("completions", 0) > 0:
        name = job["metadata"].get("name", "")
        hostname = f"{name}-{spec['completions'] - 1}"
        if dns_label_problems(hostname):
            found.append(
                bad_value(f"{at}metadata.name", name, f"will not able to create pod with invalid DNS label: {hostname}")
            )


def _job_template(template: Raw, at: str, found: Found) -> None:
    spec = template["spec"]
    if "selector" in spec:
        found.append(bad_value(f"{at}spec.selector", spec["selector"], "`selector` will be auto-generated"))
    if spec.get("manualSelector"):
        found.append(unsupported(f"{at}spec.manualSelector", True, ("nil", "false")))


def _job_spec(spec: Raw, at: str, found: Found) -> None:
    is_indexed = spec.get("completionMode") == "Indexed"
    if is_indexed and "completions" not in spec:
        found.append(required(f"{at}completions", "when completion mode is Indexed"))
    if "maxFailedIndexes" in spec and "backoffLimitPerIndex" not in spec:
        found.append(required(f"{at}backoffLimitPerIndex", "when maxFailedIndexes is specified"))
    for field in ("backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"):
        if field in spec and not is_indexed:
            found.append(bad_value(at + field, spec[field], "requires indexed completion mode"))
    if is_indexed:
        _check_indexes(spec, at, found)
    for index, rule in enumerate(spec.get("podFailurePolicy", {}).get("rules") or ()):
        _check_failure_rule(rule, spec, f"{at}podFailurePolicy.rules[{index}].", found)
    pods.check_template(spec["template"], f"{at}template.", found)
    _check_job_policies(spec, at, found)


def _check_indexes(spec: Raw, at: str, found: Found) -> None:
    bounds = [
        ("parallelism", _MANY_INDEXES, " when completion mode is Indexed"),
        ("maxFailedIndexes", _MANY_INDEXES, ""),
    ]
    completions = spec.get("completions", 0)
    if completions > _MANY_INDEXES and "backoffLimitPerIndex" in spec:
        reason = f" when completions are above {_MANY_INDEXES} and used with backoff limit per index"
        bounds += [("parallelism", 10_000, reason), ("maxFailedIndexes", 10_000, reason)]
        if "maxFailedIndexes" not in spec:
            found.append(
                required(f"{at}maxFailedIndexes", f"must be specified when completions is above {_MANY_INDEXES}")
            )
    for field, most, reason in bounds:
        if spec.get(field, 0) > most:
            found.append(bad_value(at + field, spec[field], f"must be less than or equal to {most}{reason}"))
    if "completions" not in spec:
        return
    if spec.get("maxFailedIndexes", completions) > completions:
        message = "must be less than or equal to completions"
        found.append(bad_value(f"{at}maxFailedIndexes", spec["maxFailedIndexes"], message))
    for index, rule in enumerate(spec.get("successPolicy", {}).get("rules") or ()):
        _check_success_rule(rule, completions, f"{at}successPolicy.rules[{index}].", found)


def _check_success_rule(rule: Raw, completions: int, at: str, found: Found) -> None:
    bounds = {"specified completions": completions}
    if (text := rule.get("succeededIndexes")) is not None:
        try:
            bounds["indexes in the specified succeededIndexes field"] = _count_indexes(text, completions)
        except ValueError as error:
            found.append(bad_value(f"{at}succeededIndexes", text, f"error parsing succeededIndexes: {error}"))
    for what, most in bounds.items():
        if rule.get("succeededCount", most) > most:
            message = f"must be less than or equal to {most} (the number of {what})"
            found.append(bad_value(f"{at}succeededCount", rule["succeededCount"], message))


def _count_indexes(text: str, completions: int) -> int:
    """Count the indexes in a list such as `1,3-5`. Raises `ValueError` unless they ascend and are in range."""
    count = 0
    previous = -1
    for interval in text.split(",") if text else ():
        ends = interval.split("-", 1)
        for end in ends:
            if not re.fullmatch(r"\+?[0-9]+", end):
                raise ValueError(f'cannot convert string to integer for index: "{end}"')
            if int(end) >= completions:
                raise ValueError(f'too large index: "{end}"')
            if int(end) <= previous:
                raise ValueError(f"non-increasing order, previous: {previous}, current: {int(end)}")
            previous = int(end)
        count += previous - int(ends[0]) + 1
    return count


def _check_failure_rule(rule: Raw, spec: Raw, at: str, found: Found) -> None:
    if "onExitCodes" not in rule and not rule.get("onPodConditions"):
        found.append(bad_value(at[:-1], rule, "specifying one of OnExitCodes and OnPodConditions is required"))
    elif "onExitCodes" in rule and rule.get("onPodConditions"):
        found.append(bad_value(at[:-1], rule, "specifying both OnExitCodes and OnPodConditions is not supported"))
    if rule["action"] == "FailIndex" and "backoffLimitPerIndex" not in spec:
        found.append(bad_value(f"{at}action", "FailIndex", "requires the backoffLimitPerIndex to be set"))
    pod = spec["template"]["spec"]
    names = [container["name"] for field in ("containers", "initContainers") for container in pod.get(field) or ()]
    name = rule.get("onExitCodes", {}).get("containerName")
    if name is not None and name not in names:
        message = "must be one of the container or initContainer names in the pod template"
        found.append(bad_value(f"{at}onExitCodes.containerName", name, message))


def _exit_codes(requirement: Raw, at: str, found: Found) -> None:
    codes = requirement["values"] or []
    if not codes:
        found.append(bad_value(f"{at}values", None, "at least one value is required"))
    elif codes != sorted(codes):
        found.append(bad_value(f"{at}values", codes, "must be ordered"))
    found += [duplicate(f"{at}values[{index}]", code) for index, code in repeats(codes)]
    if requirement["operator"] == "In" and 0 in codes:
        found.append(bad_value(f"{at}values[{codes.index(0)}]", 0, "must not be 0 for the In operator"))


def _success_rule(rule: Raw, at: str, found: Found) -> None:
    if "succeededCount" not in rule and "succeededIndexes" not in rule:
        message = "at least one of succeededCount or succeededIndexes must be specified"
        found.append(required(at[:-1], message))


def _check_job_policies(spec: Raw, at: str, found: Found) -> None:
    """Check a Job's `restartPolicy`, which may not be `Always`, and its `podReplacementPolicy`."""
    if "podFailurePolicy" in spec and spec.get("podReplacementPolicy", "Failed") != "Failed":
        found.append(unsupported(f"{at}podReplacementPolicy", spec["podReplacementPolicy"], ("Failed",)))
    policy = spec["template"]["spec"]["restartPolicy"]
    if policy == "Always":
        found.append(required(f"{at}template.spec.restartPolicy", 'valid values: "OnFailure", "Never"'))
    elif "podFailurePolicy" in spec and policy != "Never":
        message = 'only "Never" is supported when podFailurePolicy is specified'
        found.append(bad_value(f"{at}template.spec.restartPolicy", policy, message))


CHECKS: Mapping[str, Check] = {
    "batch.v1.Job": _job,
    "batch.v1.JobSpec": _job_spec,
    "batch.v1.JobTemplateSpec": _job_template,
    "batch.v1.PodFailurePolicyOnExitCodesRequirement": _exit_codes,
    "batch.v1.SuccessPolicyRule": _success_rule,
}
