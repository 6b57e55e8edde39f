"""Read the files and commands that a page of the manual shows, and compare output with the page's."""

import re
from typing import NamedTuple

# A block in a numbered step is indented.
BLOCK = re.compile(r"^( *)```(\w+)\n(.*?)^\1```$", re.DOTALL | re.MULTILINE)
FILE_NAME = re.compile(r"# ([\w./-]+\.(?:py|yaml|toml|ini))\n")
# What differs between two runs of a command.
VARIABLE = {
    "<uid>": r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b",
    "<time>": r"(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d([.,]\d+)?(Z|\+00:00)?",
    "<port>": r"(?<=127\.0\.0\.1:)\d+|(?<=localhost:)\d+",
    "<duration>": r"\b(\d+m)?\d+(\.\d+)? ?m?s\b",
    "<path>": r"/tmp/\S+",
}


class File(NamedTuple):
    name: str
    text: str


class Command(NamedTuple):
    line: str
    output: str


class Block(NamedTuple):
    language: str
    text: str
    line: int


def code_blocks(markdown):
    """Yield the fenced code blocks of a page, without the indentation of their fences."""
    for match in BLOCK.finditer(markdown):
        indent, language, text = match.groups()
        line = markdown.count("\n", 0, match.start(3)) + 1
        yield Block(language, re.sub(f"^{indent}", "", text, flags=re.MULTILINE), line)


def sources(markdown, language):
    """Return the text of each code block in a language."""
    return [block.text for block in code_blocks(markdown) if block.language == language]


def steps(page):
    """Yield the files and the commands of a page, in order."""
    for language, text, _ in code_blocks(page.read_text()):
        if language == "console":
            for line, output in re.findall(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", text, re.MULTILINE):
                yield Command(line, output)
        elif name := FILE_NAME.match(text):
            yield File(name[1], text)


def matches(shown, printed):
    """Return whether a command printed what a page shows, where `...` stands for any lines, or any text in a line."""
    patterns = [
        r"(?:.*\n)*?" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + r"\n"
        for line in _normalized(shown)
    ]
    return re.fullmatch("".join(patterns), "".join(f"{line}\n" for line in _normalized(printed))) is not None


def _normalized(text):
    for placeholder, pattern in VARIABLE.items():
        text = re.sub(pattern, placeholder, text)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]
