"""Show how a function, class or attribute is declared, without its body."""

import ast

WIDTH = 100

# Private base classes, and the public ones that stand for them.
_PUBLIC_BASES = {"DumpableDict": "dict[str, Any]"}


def declaration(node: ast.stmt, *, has_value: bool = True) -> str:
    """Return the signature of a function or constructor, the bases of a class, or the type of an attribute."""
    if isinstance(node, ast.ClassDef):
        return _class(node)
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        return _function(node)
    if has_value:
        return ast.unparse(node)
    if isinstance(node, ast.AnnAssign):
        return f"{ast.unparse(node.target)}: {ast.unparse(node.annotation)}"
    return ast.unparse(node).partition(" = ")[0]


def _class(node: ast.ClassDef) -> str:
    for member in node.body:
        if isinstance(member, ast.FunctionDef) and member.name == "__init__":
            return _signature(node.name, _parameters(member.args), "")
    fields = [ast.unparse(member) for member in node.body if isinstance(member, ast.AnnAssign)]
    if public := [field for field in fields if not field.startswith("_")]:
        return _signature(node.name, public, "")
    bases = [_PUBLIC_BASES.get(base, base) for base in map(ast.unparse, node.bases)]
    return f"class {node.name}({', '.join(bases)})".removesuffix("()")


def _function(node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    result = ast.unparse(node.returns) if node.returns else "None"
    if any(ast.unparse(decorator).endswith("property") for decorator in node.decorator_list):
        return f"{node.name}: {result}"
    keyword = "async def" if isinstance(node, ast.AsyncFunctionDef) else "def"
    return _signature(f"{keyword} {node.name}", _parameters(node.args), f" -> {result}")


def _parameters(arguments: ast.arguments) -> list[str]:
    positional = [*arguments.posonlyargs, *arguments.args]
    defaults: list[ast.expr | None] = [None] * (len(positional) - len(arguments.defaults))
    found = list(map(_parameter, positional, [*defaults, *arguments.defaults], strict=True))
    if arguments.posonlyargs:
        found.insert(len(arguments.posonlyargs), "/")
    if arguments.vararg or arguments.kwonlyargs:
        found.append(f"*{ast.unparse(arguments.vararg)}" if arguments.vararg else "*")
    found += map(_parameter, arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    if arguments.kwarg:
        found.append(f"**{ast.unparse(arguments.kwarg)}")
    found = [text for text in found if text.partition(":")[0] not in ("self", "cls")]
    return found[1:] if found[:1] == ["/"] else found


def _parameter(name: ast.arg, default: ast.expr | None) -> str:
    return f"{ast.unparse(name)} = {ast.unparse(default)}" if default else ast.unparse(name)


def _signature(head: str, parameters: list[str], tail: str) -> str:
    line = f"{head}({', '.join(parameters)}){tail}"
    if len(line) <= WIDTH:
        return line
    return f"{head}(\n" + "".join(f"    {parameter},\n" for parameter in parameters) + f"){tail}"
