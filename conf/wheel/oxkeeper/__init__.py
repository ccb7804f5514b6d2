"""Locates the program of this wheel, for environments whose scripts are not on the PATH."""

from importlib.metadata import files
from pathlib import Path


def find_oxkeeper_bin() -> str:
    """Returns the absolute path of the installed program."""
    for file in files("oxkeeper") or []:
        if file.name == "oxkeeper":
            # `pip install --target` moves the program without updating the list of files.
            for path in (Path(__file__).parents[1] / "bin" / "oxkeeper", Path(file.locate())):
                if path.is_file():
                    return str(path.resolve())
    raise FileNotFoundError("the program oxkeeper is missing: install its wheel again")
