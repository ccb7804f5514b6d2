"""A standalone server's hung or full disk is named by every tool and probe, and never fails liveness."""

import contextlib
import subprocess
import urllib.error

import pytest
from features.alerts.monitored import OPENER
from features.alerts.outages import (
    IDLE_MS,
    IDLE_SESSIONS,
    leave_free,
    on_faulty_disk,
    on_small_disk,
    write_until_full,
)
from harness import wire
from harness.client import Client
from harness.faults import slow_disk
from harness.programs import tool, under_test
from harness.server import SETTINGS, Server, wait_for
from lib.free_ports import free_ports

pytestmark = [pytest.mark.oxkeeper, pytest.mark.root, pytest.mark.needs("cc")]


@contextlib.contextmanager
def serving(home, prefix):
    """Yields the server, a client, and a function that returns the status and the text of an admin route."""
    server = Server(under_test(), home)
    server.data.mkdir()
    server.prefix = prefix(server)

    port = free_ports(1)[0]
    admin = {"admin.enableServer": "true", "admin.serverAddress": server.host, "admin.serverPort": port}
    server.configure({**SETTINGS, **IDLE_SESSIONS, **admin, "preAllocSize": 64})

    def get(route):
        try:
            with OPENER.open(f"http://{server.host}:{port}/{route}", timeout=60) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError:
            return 0, ""

    with server:
        server.wait_for_mode()
        with Client(server.address, IDLE_MS, wait=60) as client:
            yield server, client, get


def says(server, code, phrase, *arguments):
    """Runs a tool among the server's mounts until it gives this answer. A busy host can make a tool miss the server's."""
    command = ["nsenter", "--mount", f"--target={server.pid}", *tool(), *map(str, arguments)]
    for _ in range(10):
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        if done.returncode == code and phrase in done.stdout:
            return done.stdout
    raise AssertionError(f"{arguments} exits with {done.returncode}: {done.stdout}")


def status(server):
    return "status", "--response-timeout", "30", "--server", f"{server.host}:{server.port}"


def test_a_hung_disk_is_named(tmp_path):
    with serving(tmp_path, on_faulty_disk) as (server, client, get):
        with slow_disk(server):
            xid = client.send(wire.Op.CREATE, wire.create("/a"))
            wait_for(lambda: 'oxkeeper_sick{cause="disk"} 1' in get("metrics")[1], 60, pause=0.5)

            assert get("readyz") == (200, "ok\nwarning: server.0: its disk is stalled or slow\n")
            assert get("livez")[0] == 200
            for arguments in (status(server), ("check", server.config), ("doctor", server.config)):
                says(server, 1, "its disk is stalled or slow", *arguments)

        client.reply(xid)
        says(server, 0, "healthy", *status(server))


def test_a_full_disk_is_named(tmp_path):
    with serving(tmp_path, on_small_disk) as (server, client, get):
        leave_free(server, 0)
        write_until_full(server, client)
        wait_for(lambda: "\noxkeeper_disk_full 1" in get("metrics")[1], 60, pause=0.5)

        assert get("readyz")[0] == 503 and get("livez")[0] == 200
        says(server, 2, "the disk is full", *status(server))
        says(server, 0, "The disk is full", "purge", server.config, "-n", "3")
        for arguments in (("check", server.config), ("doctor", server.config), ("doctor", server.data)):
            output = says(server, 1, "waits for free disk space", *arguments)
            assert "is full: 0 B" in output and "Address already in use" not in output, output
