"""Validate security contexts, and how they combine with host namespaces and the operating system of a Pod."""

import re
from collections.abc import Mapping

from opkit._apiserver.errors import bad_value, forbidden_value, required
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    replace_errors,
    unsupported,
)
from opkit._core.api.body import Raw

_LINUX_ONLY = (
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "runAsUser",
    "runAsGroup",
    "fsGroup",
    "fsGroupChangePolicy",
    "sysctls",
    "supplementalGroups",
    "supplementalGroupsPolicy",
    "seLinuxChangePolicy",
    "capabilities",
    "readOnlyRootFilesystem",
    "privileged",
    "allowPrivilegeEscalation",
    "procMount",
)
_FORBIDDEN_BY_OS = {
    "linux": (("windowsOptions",), "windows options cannot be set for a linux pod"),
    "windows": (_LINUX_ONLY, "cannot be set for a windows pod"),
}
"""The security context fields that each operating system forbids, with the error message."""
_HOST_SYSCTLS = {
    "hostNetwork": re.compile(r"net\..*"),
    "hostIPC": re.compile(r"kernel\.(sem|shm(all|max|mni|_rmid_forced)?|msg(max|mnb|mni)?)|fs\.mqueue\..*"),
}
"""The sysctls that would change the node if the Pod shares this namespace with it."""


def _security_context(context: Raw, at: str, found: Found) -> None:
    if context.get("allowPrivilegeEscalation") is False:
        if context.get("privileged"):
            message = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true"
            found.append(bad_value(at[:-1], context, message))
        if "CAP_SYS_ADMIN" in context.get("capabilities", {}).get("add", ()):
            message = "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN"
            found.append(bad_value(at[:-1], context, message))


def _profile(name: str) -> Check:
    """Return the validator for a seccomp or AppArmor profile."""

    def check(profile: Raw, at: str, found: Found) -> None:
        path = profile.get("localhostProfile")
        if profile["type"] == "Localhost" and (path is None or (name == "AppArmor" and not path)):
            found.append(required(f"{at}localhostProfile", f"must be set when {name} type is Localhost"))
        elif profile["type"] != "Localhost" and path is not None:
            found.append(bad_value(f"{at}localhostProfile", path, f"can only be set when {name} type is Localhost"))
        elif name == "AppArmor" and path and path != path.strip():
            found.append(bad_value(f"{at}localhostProfile", path, "must not be padded with whitespace"))

    return check


def check_pod(spec: Raw, at: str, containers: Mapping[str, Raw], found: Found) -> None:
    """Validate the security settings of a Pod spec. `containers` has all of its containers by path."""
    contexts = {
        f"{place}securityContext.": container.get("securityContext", {}) for place, container in containers.items()
    }
    if spec.get("hostPID") and spec.get("shareProcessNamespace"):
        message = "ShareProcessNamespace and HostPID cannot both be enabled"
        found.append(bad_value(f"{at}shareProcessNamespace", True, message))
    for index, sysctl in enumerate(spec["securityContext"].get("sysctls", ())):
        for field, pattern in _HOST_SYSCTLS.items():
            if spec.get(field) and pattern.fullmatch(sysctl["name"].replace("/", ".")):
                message = f"may not be specified when '{field}' is true"
                found.append(bad_value(f"{at}securityContext.sysctls[{index}].name", sysctl["name"], message))
    if spec.get("hostUsers", True):
        message = "`hostUsers` must be false to use `Unmasked`"
        unmasked = [place for place, context in contexts.items() if context.get("procMount") == "Unmasked"]
        found += [bad_value(f"{place}procMount", "Unmasked", message) for place in unmasked]
    else:
        _check_user_namespace(spec, at, containers, found)
    _check_host_processes(spec, at, contexts, found)
    if spec.get("os", {}).get("name"):
        _check_os(spec, at, {f"{at}securityContext.": spec["securityContext"], **contexts}, found)


def _check_user_namespace(spec: Raw, at: str, containers: Mapping[str, Raw], found: Found) -> None:
    # kube-apiserver capitalizes two of these fields in its errors.
    shown = {"hostNetwork": "hostNetwork", "hostPID": "HostPID", "hostIPC": "HostIPC"}
    places = [at + name for field, name in shown.items() if spec.get(field)]
    places += [f"{place}volumeDevices" for place, container in containers.items() if "volumeDevices" in container]
    found += [forbidden_value(place, "when `hostUsers` is false") for place in places]


def _check_host_processes(spec: Raw, at: str, contexts: Mapping[str, Raw], found: Found) -> None:
    default = spec["securityContext"].get("windowsOptions", {}).get("hostProcess")
    values = {
        place: context.get("windowsOptions", {}).get("hostProcess", default) for place, context in contexts.items()
    }
    for place, value in values.items():
        if default is not None and value != default:
            message = f"pod hostProcess value must be identical if both are specified, was {str(default).lower()}"
            found.append(bad_value(f"{place}windowsOptions.hostProcess", value, message))
    if not any(values.values()):
        return
    if not all(values.values()):
        message = "If pod contains any hostProcess containers then all containers must be HostProcess containers"
        found.append(bad_value(at[:-1], "", message))
    if not spec.get("hostNetwork"):
        message = "hostNetwork must be true if pod contains any hostProcess containers"
        found.append(bad_value(f"{at}hostNetwork", False, message))


def _check_os(spec: Raw, at: str, contexts: Mapping[str, Raw], found: Found) -> None:
    name = spec["os"]["name"]
    if name not in _FORBIDDEN_BY_OS:
        found.append(unsupported(f"{at}os", name, _FORBIDDEN_BY_OS))
        return
    fields, message = _FORBIDDEN_BY_OS[name]
    places = [place + field for place, context in contexts.items() for field in fields if field in context]
    if name == "windows":
        places += [
            at + field for field in ("hostUsers", "hostPID", "hostIPC", "shareProcessNamespace") if field in spec
        ]
        if "resources" in spec:
            replace_errors(
                found, f"{at}resources", forbidden_value(f"{at}resources", "may not be set for a windows pod")
            )
    found += [forbidden_value(place, message) for place in places]


CHECKS: Mapping[str, Check] = {
    "core.v1.AppArmorProfile": _profile("AppArmor"),
    "core.v1.SeccompProfile": _profile("seccomp"),
    "core.v1.SecurityContext": _security_context,
}
