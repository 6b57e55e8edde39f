"""Rewrite the lists and tables of GitHub's Markdown so that Python-Markdown renders them alike."""

import re

from markdown import Extension, Markdown
from markdown.preprocessors import Preprocessor
from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.plugins import event_priority

PARSER = MarkdownIt("commonmark").enable("table").disable("inline")


class _Rewriter(Preprocessor):
    def run(self, lines: list[str]) -> list[str]:
        lines, after_blank = list(lines), set[int]()
        for node in SyntaxTreeNode(PARSER.parse("\n".join(lines))).walk(include_self=False):
            start, end = node.map or (0, 0)
            if node.type == "list_item":
                # Python-Markdown nests by four spaces, whatever the width of the marker.
                padding = " " * (3 - len(node.info + node.markup))
                lines[start + 1 : end] = [line and padding + line for line in lines[start + 1 : end]]
            elif node.type in ("bullet_list", "ordered_list"):
                # It needs a blank line before a list, and before each item if one has several paragraphs.
                is_loose = "" in lines[start : end - 1]
                items = node.children if is_loose else node.children[: node.level == 0]
                after_blank |= {item.map[0] for item in items if item.map}
            elif node.type == "tr":
                # It shows the backslash of an escaped pipe in code.
                lines[start] = re.sub(r"`[^`]*`", lambda code: code[0].replace(r"\|", "|"), lines[start])
        return [part for number, line in enumerate(lines) for part in (["", line] if number in after_blank else [line])]


class _GitHubMarkdown(Extension):
    def extendMarkdown(self, md: Markdown) -> None:
        md.preprocessors.register(_Rewriter(md), "github_markdown", 100)


@event_priority(100)  # before mkdocstrings, which applies the same extensions to docstrings
def on_config(config: MkDocsConfig) -> None:
    """Add the extension."""
    config["markdown_extensions"].append(_GitHubMarkdown())
