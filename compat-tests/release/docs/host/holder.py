"""holder.py PATH OPTIONS: holds the ephemeral znode PATH, and writes to it five times a second.

OPTIONS is a JSON object with arguments of KazooClient, and under "reads" the znodes that it must be able to read. The program ends
its session at SIGTERM, and fails if it loses that session or a permission.
"""

import json
import signal
import sys
import threading

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss


def main() -> None:
    path, options = sys.argv[1], json.loads(sys.argv[2])
    reads = options.pop("reads", [])
    logins = [tuple(login) for login in options.pop("auth_data", [])]
    ending = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ending.set())

    client = KazooClient(timeout=20, auth_data=logins, connection_retry={"max_tries": -1, "max_delay": 0.5}, **options)
    client.start(60)
    client.create(path, ephemeral=True, makepath=True)
    while not ending.wait(0.2):
        try:
            for one in reads:
                client.get(one)
            client.set(path, b"held")
        except ConnectionLoss:
            continue
    client.stop()


main()
