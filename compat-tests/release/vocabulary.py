"""Keeps non-standard terms out of everything that an operator reads, and out of the comments in src/.

Operators search logs and documents for ZooKeeper's own terms, and ZooKeeper's developers must be able to read the comments.
scripts/lint runs this file on the sources. The output of `--help` needs the program, so vocabulary_test.py checks that.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCUMENTS = ("README.md", "docs", "conf", "docker")
CONTEXT_CHARACTERS = 40

# Patterns of rejected terms, and what to write instead. Words that also have an ordinary meaning here, such as "copy", "term" and
# "alone", are left to review.
TERMS = {
    r"(?:of|in|as|with|by|than|from) the original(?:[,.;:)]|$)|the original(?:'s| does| has| is)": "Apache ZooKeeper",
    r"folders?\b": "directory",
    r"access lists?\b": "ACL",
    r"(?:in|out of) step(?:$|[^ a-z]| [a-z])": "synced",
    r"brought up to date\b": "synchronized",
    r"(?:takes?|taken|taking|took)(?: it| them)? back\b": "truncate, roll back",
    r"(?:sends?|sent|turns?|turned)(?: it| them| clients)? away\b": "disconnect, reject",
    r"(?:stands?|standing|stood) down\b": "step down",
    r"in force\b": "active, committed",
    r"given out\b": "assigned, released",
    r"mend(?:s|ed|ing)?\b": "repair",
    r"strangers?\b": "unauthenticated peer",
    r"(?:outrun|deserted|deaf|askers?|sharers?)\b": "a description of the state",
    r"patience\b": "timeout",
    r"(?:who(?:m|so)?ever|nobody|somebody|anybody|everybody)\b": "the actor: the leader, the client",
}
PATTERNS = {re.compile(rf"(?a:\b)(?:{term})"): instead for term, instead in TERMS.items()}

# Format placeholders, shell variables and source file names are identifiers, not prose.
IDENTIFIER = re.compile(r"\$\{?\w+|\{\w+(?::[^{} ]*)?\}|\w+=|for \w+ in /|\w+\.(?:rs|py)\b")
# Rust comments, raw strings (group 1), strings (group 2) and character literals.
TOKEN = re.compile(r"""//[^\n]*|/\*.*?\*/|\br#"(.*?)"#|\br"[^"]*"|"((?:[^"\\]|\\.)*)"|'(?:[^'\\]|\\.[^']*)'""", re.DOTALL)
TEST_MODULE = re.compile(r"^#\[cfg\(test\)\]\n.*\bmod \w+ \{", re.MULTILINE)
# The strings of these files are not messages.
TEST_ONLY = re.compile(r"(^|[/_])(tests?|testing|testdata|simulation|mutant|tidy|log_filter)[/.]")


def findings(origin: str, text: str) -> Iterator[str]:
    """Describes each rejected term. Line breaks count as spaces."""
    prose = " ".join(IDENTIFIER.sub("_", text).split()).lower()
    for pattern, instead in PATTERNS.items():
        for term in pattern.finditer(prose):
            context = prose[max(term.start() - CONTEXT_CHARACTERS, 0):term.end()]
            yield f'{origin}: "...{context}": write {instead}'


def literals(source: str) -> Iterator[tuple[int, str]]:
    """The string literals of a Rust file up to its test module, with their line numbers."""
    code = TEST_MODULE.split(source, maxsplit=1)[0]
    for token in TOKEN.finditer(code):
        if token.lastindex:
            line = code.count("\n", 0, token.start()) + 1
            yield line, token[token.lastindex].replace("\\\n", "").replace("\\n", " ")


def comments(source: str) -> list[tuple[int, str]]:
    """The comments of a Rust file, with their first line numbers. Adjacent lines are joined, and code in backticks is left out."""
    blocks: list[tuple[int, list[str]]] = []
    end = 0
    for token in TOKEN.finditer(source):
        if not token[0].startswith("/"):
            continue

        if not blocks or source[end:token.start()].strip():
            blocks.append((source.count("\n", 0, token.start()) + 1, []))
        blocks[-1][1].append(token[0].lstrip("/!*"))
        end = token.end()
    return [(line, re.sub(r"`[^`]*`", "_", "".join(parts))) for line, parts in blocks]


def files(root: Path, name: str) -> Iterator[tuple[str, Path]]:
    """A file, or all files below a directory, each with its name below the root."""
    top = root / name
    for path in sorted(top.rglob("*")) if top.is_dir() else [top]:
        if not path.is_dir():
            yield str(path.relative_to(root)), path


def check_sources(root: Path) -> Iterator[str]:
    for name, path in files(root, "src"):
        if path.suffix != ".rs":
            continue

        source = path.read_text(encoding="utf-8")
        messages = [] if TEST_ONLY.search(name) else literals(source)
        for line, text in (*messages, *comments(source)):
            yield from findings(f"{name}:{line}", text)


def check_documents(root: Path) -> Iterator[str]:
    for top in DOCUMENTS:
        for name, path in files(root, top):
            if path.suffix != ".png":
                yield from findings(name, path.read_text(encoding="utf-8"))


def check_help(program: list[str], *command: str) -> Iterator[str]:
    """Checks the help of a command and of the subcommands that it lists."""
    done = subprocess.run([*program, *command, "--help"], capture_output=True, encoding="utf-8", check=False)
    text = done.stdout + done.stderr
    origin = " ".join(["oxkeeper", *command, "--help"])
    assert "Usage: oxkeeper" in text, f"{origin} printed: {text}"
    yield from findings(origin, text)

    listing = "\n".join(section for section in text.split("\n\n") if section.startswith("Commands"))
    for names in re.findall(r"^  ([\w-]+(?:, \w+)*)", listing, re.MULTILINE):
        for name in names.split(", "):
            if name not in ("help", "version"):
                yield from check_help(program, *command, name)


def main() -> None:
    if found := [*check_sources(ROOT), *check_documents(ROOT)]:
        sys.exit("\n".join(["non-standard terms:", *found]))


if __name__ == "__main__":
    main()
