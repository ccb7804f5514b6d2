"""Checks the relative links and anchors of Markdown files."""

from __future__ import annotations

import os
import re
from pathlib import Path
from urllib.parse import unquote, urlsplit

from pages import Page


def markdown_files(root: Path) -> list[Path]:
    found: list[Path] = []
    for directory, subdirectories, names in os.walk(root):
        subdirectories[:] = [name for name in subdirectories if name != "target" and not name.startswith(".")]
        found += [Path(directory, name) for name in names if name.endswith(".md")]
    return sorted(found)


def unpackaged(root: Path) -> list[str]:
    """The package must have every page of the manual, and every file that an operators' page links to."""
    listing = (root / "compat-tests/release/package/files.txt").read_text(encoding="utf-8")
    packaged = {root / name for name in re.findall(r"/usr/share/doc/oxkeeper/(.*)", listing)}
    pages = {*root.glob("docs/**/*.md")}
    listed = {path for path in packaged if path.suffix == ".md" and path.is_relative_to(root / "docs")}
    problems = [f"{path.relative_to(root)}: docs/ and package/files.txt differ" for path in sorted(pages ^ listed)]

    for path in [root / "SECURITY.md", *sorted(root.glob("docs/*.md"))]:
        for line, link in Page.read(path).links:
            url = urlsplit(link)
            if url.path and not url.scheme and (path.parent / unquote(url.path)).resolve() not in packaged:
                problems.append(f"{path.relative_to(root)}: line {line}: {link}: not in the package")
    return problems


def broken_links(path: Path) -> list[str]:
    problems = []
    for line, link in Page.read(path).links:
        url = urlsplit(link)
        if url.scheme:
            continue
        target = path.parent / unquote(url.path) if url.path else path
        if not target.exists():
            problems.append(f"line {line}: {link}: no such file")
        elif url.fragment and target.suffix == ".md" and unquote(url.fragment) not in Page.read(target).anchors:
            problems.append(f"line {line}: {link}: no such heading")
    return problems
