"""full_disk.py OXKEEPER DATA_DIR: systemd hears of a full disk, and of the start that follows. Needs its own mount namespace."""

import socket
import subprocess
import sys
from pathlib import Path

oxkeeper, data = sys.argv[1:]
subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "data", data], check=True)
ballast = Path(data, "ballast")
ballast.write_bytes(bytes(8 << 20))
with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
    systemd.bind(f"{data}.notify")
    systemd.settimeout(60)
    ready = (state for state in iter(lambda: systemd.recv(256), b"") if state.startswith(b"READY=1"))
    with subprocess.Popen([oxkeeper, "server", f"{data}.cfg"], env={"NOTIFY_SOCKET": f"{data}.notify"}, stdout=subprocess.PIPE) as server:
        try:
            assert b"the disk is full" in next(ready)
            # Space that is freed before the server has measured it is noticed only after a minute.
            assert any(b"waiting for free space" in line for line in server.stdout)
            ballast.unlink()
            assert b"the ports are open" in next(ready)
        finally:
            server.kill()
