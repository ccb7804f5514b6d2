"""Backups on an SMB share, beside quotas, and in a btrfs subvolume. `foreign_storage.c` imitates the first two."""

import os
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness import hosts, programs
from harness.client import Client
from harness.server import SETTINGS, Server

pytestmark = [pytest.mark.oxkeeper, pytest.mark.needs("cc")]


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def tool(tmp_path):
    library = tmp_path / "storage.so"
    subprocess.run(["cc", "-std=gnu23", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("foreign_storage.c")], check=True)

    def run(storage, *arguments, code=0):
        environment = os.environ | {"LD_PRELOAD": str(library), "STORAGE": storage}
        done = subprocess.run([*programs.tool(), *map(str, arguments)], env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == code, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    return run


def mount(stack, point, *arguments):
    point.mkdir()
    if subprocess.run(["mount", *arguments, point], capture_output=True, check=False).returncode:
        pytest.skip(f"cannot mount {' '.join(map(str, arguments))}")
    stack.callback(hosts.run, "umount", "--lazy", str(point))
    return point


def serve(stack, home, data, megabytes):
    server = Server(programs.under_test(), home)
    server.configure({**SETTINGS, "dataDir": data, "preAllocSize": 64})
    stack.enter_context(server).wait_for_mode()

    with Client(server.address) as client:
        for number in range(2 * megabytes):
            client.create(f"/n{number}", os.urandom(500_000))
    return server


def backups(directory):
    return sorted(directory.glob("backup-*"))


def test_backup_verify_and_restore_work_on_smb(stack, tool, tmp_path):
    (tmp_path / "data").mkdir(mode=0o700)
    server = serve(stack, tmp_path, tmp_path / "data", 1)
    share = tmp_path / "share"

    for _ in range(3):
        tool("smb", "backup", server.config, share, "--keep", 2, "--metrics-file", share / "backup.prom")
    assert len(backups(share)) == 2 and len(list(share.iterdir())) == 3

    for _ in range(2):
        with Client(server.address) as client:
            client.set("/n0", b"changed")
        tool("smb", "backup", server.config, tmp_path / "continued")

    server.kill()
    for backup in backups(share)[0], tmp_path / "continued":
        assert "intact" in tool("smb", "verify", backup)
        tool("smb", "restore", backup, tmp_path / f"from-{backup.name}")
        tool("smb", "restore", backup, server.config, "--replace")


@pytest.mark.root
@pytest.mark.parametrize(("data_mb", "backups_mb"), [(5, 64), (64, 9), (5, 9)])
def test_a_quota_costs_no_backup(stack, tool, tmp_path, data_mb, backups_mb):
    """A tmpfs of its own stands for each directory with a quota."""
    data = mount(stack, tmp_path / "data", "-t", "tmpfs", "-o", f"size={data_mb}m", "quota")
    series = mount(stack, tmp_path / "series", "-t", "tmpfs", "-o", f"size={backups_mb}m", "quota")
    server = serve(stack, tmp_path, data, 2)

    for _ in range(4):
        tool("quota", "backup", server.config, series, "--keep", 24)
    assert len(backups(series)) == 4


@pytest.mark.root
@pytest.mark.needs("btrfs")
def test_backups_give_way_to_a_server_in_another_subvolume(stack, tool, tmp_path):
    if not shutil.which("mkfs.btrfs"):
        pytest.skip("needs btrfs-progs")
    image = tmp_path / "image"
    hosts.run("truncate", "--size=128M", str(image))
    hosts.run("mkfs.btrfs", "--quiet", "--metadata=single", str(image))
    pool = mount(stack, tmp_path / "pool", "-o", "loop", image)
    hosts.run("btrfs", "subvolume", "create", str(pool / "data"))

    server = serve(stack, tmp_path, pool / "data", 4)
    hosts.run("sync", "--file-system", str(pool))
    with (pool / "other-files").open("wb") as other:
        os.posix_fallocate(other.fileno(), 0, shutil.disk_usage(pool).free - (36 << 20))

    said = [tool("", "backup", server.config, pool / "series", "--keep", 24) for _ in range(8)]
    assert "to leave space for the server" in said[-1] and 1 < len(backups(pool / "series")) < 8
    hosts.run("sync", "--file-system", str(pool))
    assert shutil.disk_usage(pool).free > 12 << 20
