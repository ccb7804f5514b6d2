"""A file that vanishes after the listing fails no test."""

import shutil
from pathlib import Path

import pytest

from harness.live_files import any_contains, copy_finished, finished


def test_a_search_goes_on_after_a_vanished_file(tmp_path: Path) -> None:
    (tmp_path / "log.2").write_text("/a")
    files = [tmp_path / "log.1", tmp_path / "log.2"]

    assert any_contains(files, "/a")
    assert not any_contains(files, "/b")


def test_a_snapshot_that_is_being_written_is_not_listed(tmp_path: Path) -> None:
    for name in "snapshot.1", "snapshot.2.tmp":
        (tmp_path / name).touch()

    assert finished(tmp_path, "snapshot.*") == [tmp_path / "snapshot.1"]


def test_a_copy_has_the_files_that_stay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = tmp_path / "data"
    source.mkdir()
    for name in "log.1", "log.2", "memberState.tmp":
        (source / name).touch()

    def purge_and_copy(file: str, to: str) -> None:
        (source / "log.1").unlink(missing_ok=True)
        shutil.copyfile(file, to)

    monkeypatch.setattr(shutil, "copy2", purge_and_copy)
    copy_finished(source, tmp_path / "copy")
    assert [file.name for file in (tmp_path / "copy").iterdir()] == ["log.2"]
