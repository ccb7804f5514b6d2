"""run.sh starts these tests. The server and its remover inherit standard error, so its end proves that both have exited."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
from http.client import HTTPConnection
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
SERVER = ["oxkeeper", "test-server"]


@pytest.fixture(autouse=True)
def temporary(tmp_path, monkeypatch):
    """Every test must leave the server's TMPDIR empty."""
    directory = tmp_path / "tmp 'é $x"
    directory.mkdir()
    monkeypatch.setenv("TMPDIR", str(directory))
    monkeypatch.chdir(tmp_path)
    yield directory
    assert not list(directory.iterdir())


def example(language):
    [code] = re.findall(f"```{language}\n(.*?)```", (HERE.parents[2] / "docs/reference/test-server.md").read_text(), re.DOTALL)
    return code


def start(*command, stdout=subprocess.PIPE):
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=stdout, stderr=subprocess.PIPE, text=True, start_new_session=True)


def run(*command):
    process = start(*command)
    output = "".join(process.communicate())
    assert process.returncode == 0, output
    return output


def ask(address, word):
    with socket.create_connection(tuple(address.strip().split(":"))) as connection:
        connection.sendall(word.encode())
        return connection.makefile().read()


def test_the_pytest_example():
    Path("test_app.py").write_text(example("python"))
    assert "1 passed" in run(sys.executable, "-m", "pytest", "test_app.py")


def test_the_junit_example():
    Path("AppTest.java").write_text(example("java"))
    run("javac", "AppTest.java")
    assert " 1 tests successful" in run("java", "org.junit.platform.console.ConsoleLauncher", "execute", "-c", "AppTest")


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_the_shell_example(shell):
    process = start(shell, "-e", "-c", example("sh"))
    assert process.wait() == 0
    assert "Created /app" in "".join(process.communicate())


def test_it_outlives_the_thread_that_started_it_but_not_a_killed_jvm():
    jvm = start("java", HERE / "FromThread.java")
    address = jvm.stdout.readline()
    for _ in range(10):
        assert "Mode: standalone" in ask(address, "srvr")
        time.sleep(0.1)
    jvm.kill()
    jvm.communicate()


def test_it_has_removed_its_data_when_it_exits(temporary):
    server = start(*SERVER)
    assert re.fullmatch(r"127\.0\.0\.1:\d+\n", server.stdout.read())
    [data] = temporary.iterdir()
    assert data.stat().st_mode & 0o777 == 0o700
    server.terminate()
    assert server.wait() == 143
    assert not data.exists()
    assert server.stderr.read() == ""


def test_a_killed_process_group_leaves_nothing():
    server = start(*SERVER)
    run("oxkeeper", "cli", "--server", server.stdout.read().strip(), "create", "/a")
    os.killpg(server.pid, signal.SIGKILL)
    server.communicate()


def test_servers_run_side_by_side_with_their_settings():
    owner = start("cat")
    options = ["--json", f"--parent={owner.pid}", "--set=admin.enableServer=true"]
    servers = {tick: start(*SERVER, *options, f"--set=tickTime={tick}") for tick in (300, 400)}
    for tick, server in servers.items():
        details = json.load(server.stdout)
        assert details["pid"] == server.pid and Path(details["data_dir"], "version-2").is_dir()
        assert f"tickTime={tick}\n" in ask(details["address"], "conf")
        admin = HTTPConnection(details["admin_address"])
        admin.request("GET", "/")
        assert f'id="release">{run("oxkeeper", "version").split()[1]}<' in admin.getresponse().read().decode()
    owner.communicate()
    assert [server.wait() for server in servers.values()] == [0, 0]


def test_it_exits_if_the_reader_of_the_address_is_gone():
    reader, writer = os.pipe()
    os.close(reader)
    server = start(*SERVER, stdout=writer)
    os.close(writer)
    assert "cannot write to standard output" in server.communicate()[1]


@pytest.mark.parametrize(("option", "reason"), [
    ("--set=tickTime=soon", "tickTime"),
    ("--set=dataLogDir=kept", "cannot change dataLogDir"),
    ("--set=dataDir:kept=x", "expected a key"),
    ("--parent=2147483647", "is not running"),
])
def test_a_bad_option_is_explained(option, reason):
    server = start(*SERVER, option)
    output, errors = server.communicate()
    assert (server.returncode, output) == (2, "")
    assert reason in errors
