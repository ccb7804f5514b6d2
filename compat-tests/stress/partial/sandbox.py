"""What a run needs before it starts: the shared test modules, its programs and its own namespaces."""

import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness.sandbox import enter, obstacle

__all__ = ["HERE", "ROOT", "enter", "obstacle", "program"]

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
sys.path += [str(ROOT / "compat-tests" / name) for name in ("ensemble", "stress/faults")]


def program(name: str) -> str:
    """Returns a command of programs.sh. The first call may download it, so it must precede `enter`."""
    return subprocess.check_output([HERE / "programs.sh", name], text=True).strip()
