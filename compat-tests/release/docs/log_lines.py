#!/usr/bin/env python3
"""Checks that the source still prints every fragment of output that the manual's look-up tables quote.

The fragments are the code spans in the first column of the tables in SECTIONS. Each must occur in a string literal
outside the tests. A fragment cannot span a value that the message fills in.
"""
# scenario: name=docs load=0.2

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
SECTIONS = {
    "docs/reference/troubleshooting.md": "By log line",
    "docs/emergency/README.md": "By verdict",
}

# Comments and character literals are matched only to skip the quotes in them.
TOKEN = re.compile(r"""//[^\n]*|'\\?"'|"((?:[^"\\]|\\.)*)["]""", re.DOTALL)
TEST_MODULE = re.compile(r"^#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{", re.MULTILINE)
TEST_PATH = re.compile(r"test|simulation|promises")


def quoted_fragments(page: str, heading: str) -> list[str]:
    section = (ROOT / page).read_text(encoding="utf-8").partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    first_cells = re.findall(r"^\|([^|]*)\|", section, re.MULTILINE)
    return [fragment for cell in first_cells for fragment in re.findall(r"`([^`]+)`", cell)]


def string_literals(source: str) -> list[str]:
    code = TEST_MODULE.split(source)[0]
    return [re.sub(r"\\\n\s*", "", literal) for literal in TOKEN.findall(code)]


def main() -> int:
    quoted = {page: quoted_fragments(page, heading) for page, heading in SECTIONS.items()}
    fragments = [fragment for page in quoted.values() for fragment in page]
    sources = [path for path in (ROOT / "src").rglob("*.rs") if not TEST_PATH.search(str(path.relative_to(ROOT)))]
    printed = "\n".join(literal for path in sources for literal in string_literals(path.read_text(encoding="utf-8")))
    problems = [f"no message in src contains: {fragment}" for fragment in fragments if fragment not in printed]
    problems += [f"{page} quotes no output" for page, found in quoted.items() if not found]
    for problem in problems:
        print(f"FAIL docs/log-lines {problem}")
    if problems:
        print(f"0 passed, {len(problems)} failed, 0 skipped")
        return 1
    print(f"PASS docs/log-lines {len(fragments)} fragments")
    print("1 passed, 0 failed, 0 skipped")
    return 0


if __name__ == "__main__":
    sys.exit(main())
