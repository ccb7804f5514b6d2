"""probe.py PORT SECONDS [PID]: waits until a ZooKeeper server on 127.0.0.1:PORT opens a session.

A real handshake instead of a four-letter word: words may be forbidden by the configuration, sessions are what
clients need. The session is closed again. Ends early when process PID is gone.
"""
import sys
import time

from harness.client import opens_session

port, limit = int(sys.argv[1]), float(sys.argv[2])
pid = sys.argv[3] if len(sys.argv) > 3 else None


def alive():
    try:
        with open(f"/proc/{pid}/status") as f:
            return "\nState:\tZ" not in f.read()
    except OSError:
        return False


end = time.monotonic() + limit
while time.monotonic() < end:
    if opens_session(port):
        sys.exit(0)
    if pid and not alive():
        sys.exit("the server ended")
    time.sleep(0.05)
sys.exit(f"no session within {limit:g} s")
