"""Tests the vocabulary check, and applies it to the program's help."""

import pytest
from harness import programs
from release.vocabulary import (
    check_documents,
    check_help,
    check_sources,
    comments,
    findings,
    literals,
)


@pytest.mark.oxkeeper
def test_help_uses_standard_terms():
    assert list(check_help(programs.tool())) == []


def test_terms_are_found_in_prose_but_not_in_identifiers():
    for text in ["the data Folder", "getting in\nstep: DIFF", "it is taken back", "as in the original.", "mended"]:
        assert len(list(findings("", text))) == 1, text
    for text in ["{folder}: $folders", "as in step 3", "we recommend it", "a copy of the original file", "folders.py"]:
        assert list(findings("", text)) == [], text


def test_comments_are_joined_and_exclude_code():
    source = 'f("// a");\n/// b `c`\n/// d\ng(); // e\n'
    assert comments(source) == [(2, " b _ d"), (4, " e")]


def test_only_literals_outside_comments_and_tests_are_checked():
    source = '// "a"\nf(\'"\', "b \\" c");\ng(r#"d"e"#);\n#[cfg(test)]\nmod tests {\n"f"\n}\n'
    assert list(literals(source)) == [(2, 'b \\" c'), (3, 'd"e')]


def test_findings_name_their_files(tmp_path):
    for name in ("README.md", "src/a/b.rs", "src/a/tests.rs", "src/c.md", "docs/d.md", "docs/e.png", "conf/f", "docker/g"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text('f("folder");\n// folder\n')

    def origins(found):
        return [line.partition(": ")[0] for line in found]

    assert origins(check_sources(tmp_path)) == ["src/a/b.rs:1", "src/a/b.rs:2", "src/a/tests.rs:2"]
    assert set(origins(check_documents(tmp_path))) == {"README.md", "docs/d.md", "conf/f", "docker/g"}
