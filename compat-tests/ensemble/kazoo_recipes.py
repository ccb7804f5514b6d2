"""kazoo_recipes.py HOSTS SESSION_TIMEOUT_MS FILE: two sessions compete in an Election, and increment a counter under a
Lock until FILE exists. Prints "ready", and at the end one line of JSON."""

import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss

hosts, timeout_ms, end = sys.argv[1:]
states: list[str] = []
leaders: list[KazooClient] = []


def lead(client: KazooClient) -> None:
    """Leads until the connection is in doubt, as an application must."""
    in_doubt = threading.Event()
    client.add_listener(lambda _: in_doubt.set())
    leaders.append(client)
    in_doubt.wait()


def increment(client: KazooClient) -> int:
    count, lock = 0, client.Lock("/kazoo/lock")
    while not Path(end).exists():
        try:
            with lock:
                client.set("/kazoo/counter", b"%d" % (int(client.get("/kazoo/counter")[0]) + 1))
                count += 1
        except ConnectionLoss:
            break
        time.sleep(0.02)
    return count


clients = [KazooClient(hosts, timeout=int(timeout_ms) / 1000) for _ in range(2)]
for client in clients:
    client.start(60)
    client.add_listener(states.append)
    threading.Thread(target=client.Election("/kazoo/election").run, args=(lead, client), daemon=True).start()
clients[0].create("/kazoo/counter", b"0", makepath=True)
while not leaders:
    time.sleep(0.05)
print("ready", flush=True)
with ThreadPoolExecutor() as pool:
    increments = sum(pool.map(increment, clients))
clients[0].retry(clients[0].sync, "/kazoo")
print(json.dumps({"suspended": sum(state != KazooState.CONNECTED for state in states), "leaderships": len(leaders),
                  "increments": increments, "counter": int(clients[0].get("/kazoo/counter")[0])}))
