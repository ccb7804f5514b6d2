"""What a run needs before it starts: the shared test modules, its programs and its own namespaces."""

import os
import signal
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
sys.path += [str(ROOT / "compat-tests" / name) for name in ("ensemble", "stress/faults")]
UNSHARE = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]


def program(name: str) -> str:
    """Returns a command of programs.sh. The first call may download it, so it must precede `enter`."""
    return subprocess.check_output([HERE / "programs.sh", name], text=True).strip()


def obstacle() -> str:
    """Returns the reason why `enter` cannot work, if there is one."""
    done = subprocess.run([*UNSHARE, "true"], capture_output=True, text=True, check=False)
    return f"namespaces need root: {done.stderr.strip()}" if done.returncode else ""


def enter() -> None:
    """Starts this script again in new namespaces. No packet leaves them, and their processes and links end with the script."""
    if not os.environ.pop("PARTIAL_SANDBOX", ""):
        os.execvpe(UNSHARE[0], [*UNSHARE, sys.executable, *sys.argv], {**os.environ, "PARTIAL_SANDBOX": "1"})
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    os.makedirs("/run/netns", exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run/netns"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
