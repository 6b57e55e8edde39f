"""Validate the volumes of Pods, PersistentVolumeClaims and PersistentVolumes."""

from collections.abc import Mapping, Sequence

from opkit._apiserver.errors import bad_value, forbidden_value, required
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_format,
    check_labels,
    move_errors,
    repeats,
    replace_errors,
    unsupported,
)
from opkit._core.api import quantities
from opkit._core.api.body import Raw
from opkit._core.api.names import domain_problems, key_problems

_ACCESS_MODES = ("ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod")
VOLUME_FIELDS = frozenset(
    {
        "accessModes",
        "capacity",
        "claimRef",
        "mountOptions",
        "nodeAffinity",
        "persistentVolumeReclaimPolicy",
        "storageClassName",
        "volumeAttributesClassName",
        "volumeMode",
    }
)
"""The PersistentVolume spec fields that are not volume sources."""


def _volume(volume: Raw, at: str, found: Found) -> None:
    kinds = [name for name in volume if name != "name"]
    for name in kinds[1:]:
        replace_errors(found, at + name, forbidden_value(at + name, "may not specify more than 1 volume type"))
    limit = volume.get("emptyDir", {}).get("sizeLimit")
    if limit is not None and quantities.value(limit) < 0:
        found.append(forbidden_value(f"{at}emptyDir.sizeLimit", "SizeLimit field must be a valid resource quantity"))


def _source(source: Raw, at: str, found: Found) -> None:
    if len(source) > 1:
        found.append(forbidden_value(at[:-1], "may not specify more than 1 volume type per source"))


def _file(file: Raw, at: str, found: Found) -> None:
    resource = file.get("resourceFieldRef")
    if resource is None:
        if "fieldRef" not in file:
            found.append(required(at[:-1], "one of fieldRef and resourceFieldRef is required"))
    elif "fieldRef" in file:
        message = "fieldRef and resourceFieldRef can not be specified simultaneously"
        replace_errors(found, f"{at}resourceFieldRef", bad_value(at[:-1], "resource", message))
    elif "containerName" not in resource:
        found.append(required(f"{at}resourceFieldRef.containerName"))
    # kube-apiserver reports the errors of a file at its volume or source.
    move_errors(found, at[:-1], at.rpartition(".items[")[0])


def _projected(volume: Raw, at: str, found: Found) -> None:
    files: list[tuple[str, str]] = []
    for index, source in enumerate(volume.get("sources") or ()):
        move_errors(found, f"{at}sources[{index}].serviceAccountToken.path", f"{at}path")
        for kind in ("secret", "configMap", "downwardAPI"):
            projection = source.get(kind, {})
            files += [(item["path"], projection.get("name", item["path"])) for item in projection.get("items", ())]
    for index, path in repeats(path for path, _ in files):
        if path:
            found.append(bad_value(at[:-1], files[index][1], "conflicting duplicate paths"))


def _csi(volume: Raw, at: str, found: Found) -> None:
    secret = volume.get("nodePublishSecretRef")
    if secret == {}:
        found.append(required(f"{at}nodePublishSecretRef.name"))
    elif secret is not None:
        check_format(secret["name"], domain_problems, f"{at}name", found)


def _claim_template(template: Raw, at: str, found: Found) -> None:
    """Validate the metadata of an ephemeral volume's claim, which the Pod names and owns."""
    meta = template.get("metadata", {})
    check_labels(meta.get("labels", {}), f"{at}metadata.labels", found)
    for key in meta.get("annotations", {}):
        found += [bad_value(f"{at}metadata.annotations", key, problem) for problem in key_problems(key.lower())]
    for field, value in meta.items():
        if value and field not in ("labels", "annotations"):
            found.append(forbidden_value(f"{at}metadata.{field}", "cannot be set"))


def _check_access_modes(modes: Sequence[str], at: str, found: Found) -> None:
    found += [unsupported(at, mode, _ACCESS_MODES) for mode in modes if mode not in _ACCESS_MODES]
    if "ReadWriteOncePod" in modes and set(modes) & set(_ACCESS_MODES) != {"ReadWriteOncePod"}:
        found.append(forbidden_value(at, "may not use ReadWriteOncePod with other access modes"))


def _claim(spec: Raw, at: str, found: Found) -> None:
    modes = spec.get("accessModes", ())
    if not modes:
        found.append(required(f"{at}accessModes", "at least 1 access mode is required"))
    _check_access_modes(modes, f"{at}accessModes", found)
    storage = spec["resources"].get("requests", {}).get("storage")
    if storage is None:
        found.append(required(f"{at}resources[storage]"))
    elif quantities.value(storage) <= 0:
        found.append(bad_value(f"{at}resources[storage]", storage, "must be greater than zero"))
    _check_data_sources(spec, at, found)


def _check_data_sources(spec: Raw, at: str, found: Found) -> None:
    sources = {field: spec[field] for field in ("dataSource", "dataSourceRef") if field in spec}
    for field, source in sources.items():
        if source.get("apiGroup"):
            check_format(source["apiGroup"], domain_problems, f"{at}{field}.apiGroup", found)
        elif source["kind"] != "PersistentVolumeClaim":
            message = "must be 'PersistentVolumeClaim' when referencing the default apiGroup"
            found.append(bad_value(at + field, source["kind"], message))
    if len(sources) < 2:
        return
    if sources["dataSourceRef"].get("namespace"):
        found.append(
            bad_value(at[:-1], f"{at}dataSource", "may not be specified when dataSourceRef.namespace is specified")
        )
    elif any(
        sources["dataSource"].get(key) != sources["dataSourceRef"].get(key) for key in ("apiGroup", "kind", "name")
    ):
        found.append(bad_value(at[:-1], f"{at}dataSource", "must match dataSourceRef"))


def _persistent_volume(spec: Raw, at: str, found: Found) -> None:
    modes = spec.get("accessModes", ())
    if not modes:
        found.append(required(f"{at}accessModes"))
    _check_access_modes(modes, f"{at}accessModes", found)
    sources = [name for name in spec if name not in VOLUME_FIELDS]
    if not sources:
        found.append(required(at[:-1], "must specify a volume type"))
    for name in sources[1:]:
        replace_errors(found, at + name, forbidden_value(at + name, "may not specify more than 1 volume type"))
    if not spec.get("capacity"):
        found.append(required(f"{at}capacity"))
    elif set(spec["capacity"]) != {"storage"}:
        found.append(unsupported(f"{at}capacity", list(spec["capacity"]), ("storage",)))


CHECKS: Mapping[str, Check] = {
    "core.v1.CSIVolumeSource": _csi,
    "core.v1.DownwardAPIVolumeFile": _file,
    "core.v1.PersistentVolumeClaimSpec": _claim,
    "core.v1.PersistentVolumeClaimTemplate": _claim_template,
    "core.v1.PersistentVolumeSpec": _persistent_volume,
    "core.v1.ProjectedVolumeSource": _projected,
    "core.v1.Volume": _volume,
    "core.v1.VolumeProjection": _source,
}
