"""Checks the relative links and anchors of Markdown files."""

from __future__ import annotations

import os
from pathlib import Path
from urllib.parse import unquote, urlsplit

from pages import Page


def markdown_files(root: Path) -> list[Path]:
    found: list[Path] = []
    for directory, subdirectories, names in os.walk(root):
        subdirectories[:] = [name for name in subdirectories if name != "target" and not name.startswith(".")]
        found += [Path(directory, name) for name in names if name.endswith(".md")]
    return sorted(found)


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
