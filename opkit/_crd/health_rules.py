"""Make CEL rules treat a status that has only the health fields as absent."""

import re

from opkit._core.api.body import Raw
from opkit._core.api.health import OBSERVED_GENERATION
from opkit._crd.markers import INT_OR_STRING

# How Kubernetes escapes field names in CEL.
_CEL_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_CEL_KEYWORDS = frozenset({
    "as", "break", "const", "continue", "else", "false", "for", "function", "if", "import", "in", "let", "loop",
    "namespace", "null", "package", "return", "true", "var", "void", "while",
})  # fmt: skip

_IS_WRITTEN = r"has\([.\w]+\)(?: \|\| has\([.\w]+\))*"
_STATUS_RULE = re.compile(rf"\A!\({_IS_WRITTEN}\) \|\| \((.*)\)\Z", re.DOTALL)
_HAS_STATUS = re.compile(rf"\((has\(\s*\w+\.status\s*\)) && \({_IS_WRITTEN}\)\)")


def status_rule(rule: str, fields: Raw) -> str:
    """Make a CEL rule skip a status that has only the health fields, as the server skips an absent one."""
    subject = "oldSelf" if re.search(r"\boldSelf\b", rule) else "self"
    comment_end = "\n" if "//" in rule else ""
    return f"!({_is_written(subject, fields)}) || ({rule}{comment_end})"


def object_rule(rule: str, fields: Raw) -> str:
    """Make `has(self.status)` in a CEL rule false for a status that has only the health fields."""
    # A rule about the health fields must see them.
    if re.search(r"\.status\.(conditions|observedGeneration)\b", rule):
        fields = {}
    return re.sub(
        r"\bhas\(\s*((?:self|oldSelf)\.status)\s*\)",
        lambda match: f"({match[0]} && ({_is_written(match[1], fields)}))",
        rule,
    )


def declared_rule(rule: str) -> str:
    """Return a CEL rule without the checks that `status_rule` and `object_rule` add."""
    return _HAS_STATUS.sub(r"\1", _STATUS_RULE.sub(r"\1", rule))


def _is_written(status: str, fields: Raw) -> str:
    """Return a CEL expression for whether a status has any of its model's own fields."""
    own = (name for name in fields if name not in ("conditions", OBSERVED_GENERATION) and _has_cel_type(fields[name]))
    names = [name for name in map(_cel_name, own) if name.isascii() and name.isidentifier()]
    return " || ".join(f"has({status}.{name})" for name in names or ["conditions"])


def _has_cel_type(field: Raw) -> bool:
    """Return whether CEL can refer to a field. It can't if the field, or its items, may have any type."""
    inner = field.get("items") or field.get("additionalProperties")
    return _has_cel_type(inner) if inner else "type" in field or INT_OR_STRING in field


def _cel_name(name: str) -> str:
    return f"__{name}__" if name in _CEL_KEYWORDS else re.sub(r"__|[-./]", lambda match: _CEL_ESCAPES[match[0]], name)
