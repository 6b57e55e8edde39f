"""Give the site the layout of the repository, so that the same relative links work in both."""

import posixpath
import re
from pathlib import Path
from typing import Any

import reference
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
PAGES = ("*.md", "docs/**/*.md", "samples/*/README.md", "benchmarks/README.md", "tests/compat/releases/README.md")
COPIED = ("docs/*.svg", "docs/images/*", "docs/dashboards/*")
# A search should find the manual first.
RANKED_LAST = ("CHANGELOG.md", "docs/upgrading.md", "docs/maintainers/specification.md")
LINK = re.compile(r"(?<=\]\()[\w./-]+(?=[#)])")
PICTURE = re.compile(r'<picture>\s*<source [^>]*srcset="(.*?)">\s*<img alt="(.*?)" src="(.*?)">\s*</picture>')


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Add the repository's documents, and a page for each source file that they link to."""
    for pattern in (*PAGES, *COPIED):
        for path in sorted(ROOT.glob(pattern)):
            files.append(File(path.relative_to(ROOT).as_posix(), str(ROOT), config.site_dir, config.use_directory_urls))
    for page in files.documentation_pages():
        for link in LINK.findall(reference.on_page_markdown(page.content_string) + _sample_files(page)):
            name = _target(page, link)
            if (ROOT / name).is_file() and not {name, f"{name}.md"} & files.src_uris.keys():
                content = _source_page(name)
                files.append(File.generated(config, f"{name}.md", content=content, inclusion=InclusionLevel.NOT_IN_NAV))


def on_page_markdown(markdown: str, page: Page, files: Files, **_: Any) -> str:
    """Point links to directories and source files at their pages, and make pictures follow the theme's toggle."""

    def to_page(link: re.Match[str]) -> str:
        name = _target(page.file, link[0])
        suffix = next((suffix for suffix in ("/README.md", ".md") if name + suffix in files.src_uris), "")
        return link[0].rstrip("/") + suffix

    if page.file.src_uri.startswith(RANKED_LAST):
        page.meta["search"] = {"boost": 0.3}
    markdown = PICTURE.sub(r"![\2](\3#only-light)![\2](\1#only-dark)", markdown)
    return LINK.sub(to_page, markdown + _sample_files(page.file))


def on_post_page(output: str, **_: Any) -> str:
    """Remove the tooltips in which mkdocstrings shows the private module of a type."""
    return re.sub(r' title="[^"]*\bopkit(\.\w+)*\._[a-z][^"]*"', "", output)


def _target(page: File, link: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page.src_uri), link))


def _sample_files(page: File) -> str:
    """Return the list of files that a repository browser shows next to a sample's README."""
    if not re.fullmatch(r"samples/\w+/README\.md", page.src_uri):
        return ""
    folder = (ROOT / page.src_uri).parent
    paths = [path for pattern in ("*.py", "*.yaml") for path in sorted(folder.rglob(pattern))]
    return "\n\n## Files\n\n" + "".join(
        "- [`{0}`]({0})\n".format(path.relative_to(folder).as_posix()) for path in paths
    )


def _source_page(name: str) -> str:
    path = ROOT / name
    code = f"`````{path.suffix[1:] or 'text'}\n{path.read_text().rstrip()}\n`````"
    return f"---\ntitle: {name}\nsearch: {{exclude: true}}\nhide: [toc]\n---\n# `{name}`\n\n{code}\n"
