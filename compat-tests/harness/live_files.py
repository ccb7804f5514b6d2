"""Reads the directory of a running server, which may rename or remove a file between the listing and the next call."""

import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path


def each_present[T](files: Iterable[Path], action: Callable[[Path], T]) -> Iterator[T]:
    """Applies the action to each file, and passes over a file that has vanished."""
    for file in files:
        with suppress(FileNotFoundError):
            yield action(file)


def any_contains(files: Iterable[Path], text: str) -> bool:
    return any(text.encode() in content for content in each_present(files, Path.read_bytes))


def finished(directory: Path, pattern: str) -> list[Path]:
    """Leaves out the files that are being written: `snapshot.*` also matches the temporary name of a snapshot."""
    return [file for file in directory.glob(pattern) if file.suffix != ".tmp"]


def copy_finished(source: Path, target: Path) -> None:
    def copy(file: str, to: str) -> None:
        with suppress(FileNotFoundError):
            shutil.copy2(file, to)

    shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.tmp"), copy_function=copy)
