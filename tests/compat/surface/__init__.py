"""
Take a snapshot of opkit's public surface, and compare it with that of a release.

Public means: the import paths that the docs or samples use, `__all__` of those modules, and the members of their
classes. A class that is only returned, such as the result of `op.fail(...)`, counts with its fields and documented
members; it is matched by how it is reached, so it may be moved or renamed. Types and behavior are not compared.
"""

import opkit

from . import endpoints, entry_points, python_api


def snapshot(documents, released_commands=None):
    """
    Describe the installed opkit, starting from the names that `python_api.read_documents` found.

    Those of the `released_commands` and their options that the help omits are included if opkit still accepts them.
    """
    api = python_api.Api(documents)
    surface = {
        "imports": api.imports,
        "settings": python_api.settings(opkit.Settings()),
        "handler arguments": python_api.handler_arguments(documents["words"].split()),
        "commands": entry_points.with_hidden(entry_points.commands(), released_commands or {}),
        "environment": entry_points.variables(released_commands or {}),
        "pytest": entry_points.plugin(api),
        "distribution": entry_points.distribution(),
        "metrics": endpoints.metrics(),
        "running": endpoints.running(),
    }
    return {"documents": documents, "surface": surface, "classes": api.classes}


def breaks(released, installed):
    """List what was removed, changed or made required since the release. Additions are allowed."""
    compared = {}

    def of_classes(old, new):
        if (old, new) not in compared:
            compared[old, new] = []
            compared[old, new] = list(compare(released["classes"][old], installed["classes"][new], old))
        return compared[old, new]

    def compare(old, new, where, key=None):
        if key == "returns":
            for name in old:
                yield from min((of_classes(name, other) for other in ([name] if name in new else new)), key=len)
        elif key == "required":
            yield from (f"{where}: {name} is now required" for name in new if name not in old)
        elif isinstance(old, dict):
            for name, value in old.items():
                inner = where if name in ("members", "options", "returns", "required") else f"{where} > {name}"
                if name in new:
                    yield from compare(value, new[name], inner, None if key in ("members", "parameters") else name)
                elif name != "choices":
                    yield f"{where} > {name}: removed"
            if key == "parameters":
                added = (n for n in new if n not in old and new[n].get("replaces") not in old)
                yield from (f"{where} > {n}: is now required" for n in added if "optional" not in new[n])
            if "choices" in new and "choices" not in old:
                yield f"{where}: now takes only {new['choices']}"
        elif isinstance(old, list):
            yield from (f"{where} > {name}: removed" for name in old if name not in new)
        elif old != new:
            yield f"{where}: was {old}, is {new}"

    return sorted({line.removeprefix(" > ") for line in compare(released["surface"], installed["surface"], "")})
