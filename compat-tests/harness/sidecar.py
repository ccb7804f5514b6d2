"""The sidecar of a service mesh, which `topology` runs in a member's namespace and redirects all incoming connections to.

It accepts a connection even if the member is down, and passes it on from a loopback address to its original destination.
"""

import socket
import struct
import threading
from contextlib import suppress

PORT = 15006
SOURCE = "127.0.0.6"
SO_ORIGINAL_DST = 80


def copy(source: socket.socket, target: socket.socket) -> None:
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def relay(caller: socket.socket) -> None:
    with caller, suppress(OSError):
        port, address = struct.unpack("!2xH4s8x", caller.getsockopt(socket.IPPROTO_IP, SO_ORIGINAL_DST, 16))
        with socket.create_connection((socket.inet_ntoa(address), port), source_address=(SOURCE, 0)) as member:
            requests = threading.Thread(target=copy, args=(caller, member))
            requests.start()
            copy(member, caller)
            requests.join()


if __name__ == "__main__":
    with socket.create_server(("", PORT)) as listener:
        print("listening", flush=True)
        while True:
            threading.Thread(target=relay, args=(listener.accept()[0],)).start()
