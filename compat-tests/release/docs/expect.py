"""Compares the output of a command with the output that a page shows."""

import re

# Values that differ from run to run.
HEXADECIMAL = r"0x[0-9a-f]+"
ROLE = r"(?<=Mode: )(?:leader|follower)"
VARYING = [
    r"\d{4}-\d\d-\d\dT[\d:.]+Z",
    r"(?:(?<=log\.)|(?<=snapshot\.)|(?<=version=))[0-9a-f]+\b",
    r"\d+(?= (?:bytes|nodes|records|transactions|sessions)\b)",
    r"(?:(?<=offset )|(?<=accepted )|(?<=current ))\d+",
    r"(?<=server\.)\d(?= leads)",
    ROLE,
]
TOKEN = re.compile("|".join([r"\.\.\.", HEXADECIMAL, *VARYING]))


def matches(expected: list[str], output: str) -> bool:
    """Whether the output is the expected one, apart from spacing, "..." and the values that vary.

    A hexadecimal number that the page shows twice must be the same both times. Any member may be the leader, but the
    numbers of leaders and followers must be those on the page.
    """
    shown, actual = _tidy("\n".join(expected)), _tidy(output)
    seen: set[str] = set()
    pattern = "".join(r"(?:.*\n)*" if line == "..." else _line_pattern(line, seen) for line in shown.splitlines())
    return bool(re.fullmatch(pattern, actual)) and sorted(re.findall(ROLE, shown)) == sorted(re.findall(ROLE, actual))


def _tidy(text: str) -> str:
    return "".join(" ".join(line.split()) + "\n" for line in text.splitlines() if line.strip())


def _line_pattern(line: str, seen: set[str]) -> str:
    pattern, at = "", 0
    for token in TOKEN.finditer(line):
        pattern += re.escape(line[at : token.start()])
        at = token.end()
        if token[0] == "...":
            pattern += ".*"
        elif re.fullmatch(HEXADECIMAL, token[0]):
            name = token[0][1:]
            pattern += f"(?P={name})" if name in seen else f"(?P<{name}>{HEXADECIMAL})"
            seen.add(name)
        else:
            pattern += f"(?:{'|'.join(VARYING)})"
    return pattern + re.escape(line[at:]) + r"\n"
