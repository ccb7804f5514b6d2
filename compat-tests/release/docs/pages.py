"""Reads a Markdown page: its headings, links and code blocks, and the commands and expected output in those blocks.

README.md in this directory describes the conventions.
"""

import re
from dataclasses import dataclass, field
from pathlib import Path

PROMPT = re.compile(r"\$ |root@(zk|app)(?:(\d)|\{([\d,]+)\})# |root@(admin|prometheus)# ")
FENCE = re.compile(r"( *)(`{3,})(\w*)")
HEADING = re.compile(r"#{1,6} +(.*)")
STEP = re.compile(r"(\d+)\. ")
MARK = re.compile(r" *<!-- (?:not run: (.+)|(keeps running)) -->")
CODE_SPAN = re.compile(r"(`+).+?\1")
LINK = re.compile(r"\]\(<?([^)\s>]+)|^\[[^\]]+\]: +(\S+)|(?:href|src)=\"([^\"]+)\"")
SHELL_LANGUAGES = ("console", "sh", "shell", "bash")
DEFAULT_HOST = "zk1"


@dataclass
class Command:
    line: int
    hosts: list[str]
    text: str
    expected: list[str] | None
    """None if the page does not show the output."""


@dataclass
class Block:
    line: int
    section: str
    step: int | None
    language: str
    not_run: str | None
    keeps_running: bool
    lines: list[str] = field(default_factory=list)

    def commands(self) -> list[Command]:
        """The commands of a shell block. A console block has prompts and output; any other has only commands."""
        commands: list[Command] = []
        for number, line in enumerate(self.lines, self.line + 1):
            prompt = PROMPT.match(line)
            if commands and _continues(commands[-1].text):
                commands[-1].text += f"\n{line}"
            elif self.language != "console":
                commands.append(Command(number, [DEFAULT_HOST], line, None))
            elif prompt:
                ids = prompt[2] or prompt[3]
                hosts = [f"{prompt[1]}{one}" for one in ids.split(",")] if ids else [prompt[4] or DEFAULT_HOST]
                commands.append(Command(number, hosts, line[prompt.end() :], []))
            elif commands and commands[-1].expected is not None:
                commands[-1].expected.append(line)
            else:
                raise ValueError(f"line {number}: a console block must begin with a prompt")
        return commands


def _continues(command: str) -> bool:
    return command.endswith("\\") or ("<<'EOF'" in command and not command.endswith("\nEOF"))


@dataclass
class Page:
    title: str = ""
    anchors: set[str] = field(default_factory=set)
    links: list[tuple[int, str]] = field(default_factory=list)
    blocks: list[Block] = field(default_factory=list)

    @staticmethod
    def read(path: Path) -> Page:
        return Page.parse(path.read_text(encoding="utf-8"))

    @staticmethod
    def parse(text: str) -> Page:
        page, section, step, mark = Page(), "", None, None
        lines = enumerate(text.splitlines(), 1)
        for number, line in lines:
            if fence := FENCE.match(line):
                block = Block(number, section, step, fence[3], mark[1] if mark else None, bool(mark and mark[2]))
                for _, inner in lines:
                    if inner.strip() == fence[2]:
                        break
                    block.lines.append(inner.removeprefix(fence[1]))
                page.blocks.append(block)
            elif heading := HEADING.match(line):
                section, step = heading[1].strip(), None
                page.title = page.title or section
                page._add_anchor(section)
            elif item := STEP.match(line):
                step = int(item[1])
            mark = MARK.match(line)
            page.links += [(number, "".join(groups)) for groups in LINK.findall(CODE_SPAN.sub("", line))]
        return page

    def _add_anchor(self, heading: str) -> None:
        """As GitHub derives it: punctuation goes, and a repeated heading gets a number."""
        text = re.sub(r"\]\([^)]*\)", "", heading).lower()
        anchor = base = re.sub(r"[^\w\- ]", "", text).replace(" ", "-")
        repeats = 0
        while anchor in self.anchors:
            repeats += 1
            anchor = f"{base}-{repeats}"
        self.anchors.add(anchor)
