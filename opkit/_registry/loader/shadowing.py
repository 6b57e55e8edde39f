"""Find out whether a handler file would shadow an imported package of the same name beside it."""

import ast
from collections.abc import Iterable, Iterator
from pathlib import Path

from opkit._registry.loader.source_files import parsed

_DYNAMIC = frozenset({"import_module", "__import__"})


def shadows_imported_package(file: Path, sources: Iterable[Path | str]) -> bool:
    """
    Return whether `shop.py` has a package `shop/` beside it that the sources import, directly or through a sibling.

    The answer is needed before the file runs. A file whose package is unused keeps its name, on which its loggers,
    pickles and shard keys depend.
    """
    folder = file.parent
    if not (folder / file.stem / "__init__.py").is_file():
        return False
    waiting = [name for one in sources for name in (_imported(one) if isinstance(one, Path) else [_top(one)])]
    seen = set()
    while waiting:
        name = waiting.pop()
        if name not in seen and name.isidentifier():
            seen.add(name)
            for sibling in (folder / f"{name}.py", *(folder / name).rglob("*.py")):
                waiting += _imported(sibling)
    return file.stem in seen


def _imported(file: Path) -> Iterator[str]:
    """Yield the top-level names that a file may import. In a file with dynamic imports, any string counts."""
    nodes = list(ast.walk(parsed(file)))
    is_dynamic = any(getattr(node, "id", getattr(node, "attr", "")) in _DYNAMIC for node in nodes)
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (_top(alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield _top(node.module)
        elif is_dynamic and isinstance(node, ast.Constant) and isinstance(node.value, str) and len(node.value) < 200:
            yield _top(node.value)


def _top(name: str) -> str:
    return name.partition(".")[0]
