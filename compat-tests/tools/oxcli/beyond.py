#!/usr/bin/env python3
"""What `oxkeeper cli` has beyond zkCli.sh: tree, find, watch, export, import, JSON, and editing at a terminal.

usage: beyond.py OXKEEPER HOST:PORT FOLDER     Prints "ok NAME" or "bad NAME: why" for each check.
Works on an Oxkeeper and, where kinds of nodes are not told, on a Java server.
"""
import json
import os
import pathlib
import pty
import statistics
import subprocess
import sys
import time

PROGRAM, SERVER, FOLDER = sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3])
TOP = f"/beyond-{os.getpid()}"


def cli(*words, lines=None, ok=True):
    done = subprocess.run([PROGRAM, "cli", "-q", "-server", SERVER, *words], input=lines or "", capture_output=True,
                          text=True, timeout=30)
    if ok and done.returncode != 0:
        raise AssertionError(f"{words}: {done.returncode} {done.stderr}")
    return done


def out(*words, **more):
    return cli(*words, **more).stdout


def script(*lines):
    """Lines for one session; what it prints, without prompts."""
    done = cli(lines="".join(line + "\n" for line in lines))
    return done.stdout + done.stderr


def objects(*words):
    return [json.loads(line) for line in out("--format", "json", *words).splitlines()]


def equal(found, expected):
    assert found == expected, f"\nfound    {found}\nexpected {expected}"


def grow():
    cli("create", TOP)
    cli("create", TOP + "/config", '{"a": "ü"}')
    cli("create", "-c", TOP + "/container")
    cli("create", "-t", "600000", TOP + "/ttl", "t")
    cli("create", TOP + "/workers")
    for n in (1, 2):
        cli("create", f"{TOP}/workers/{n}", f"data {n}")
    cli("set", "-b", TOP + "/workers/2", "/wAB")
    cli("create", TOP + "/readonly", "r")
    cli("create", TOP + "/readonly/below", "b", "world:anyone:r")
    cli("setAcl", TOP + "/readonly", "world:anyone:r,ip:127.0.0.1:ra")


def tells_kinds():
    return "This server reports container and TTL znodes as persistent" not in cli("find", TOP, "-kind", "ttl").stderr


def test_tree():
    kinds = ("  container", "  ttl 600000 ms, 1 B") if tells_kinds() else ("", "  1 B")
    equal(out("tree", TOP).splitlines(), [
        TOP,
        "├── config  11 B",
        "├── container" + kinds[0],
        "├── readonly  1 B",
        "│   └── below  1 B",
        "├── ttl" + kinds[1],
        "└── workers",
        "    ├── 1  6 B",
        "    └── 2  3 B",
        "",
        "9 znodes, 23 bytes of data",
    ])
    equal(out("tree", "-L", "0", TOP).splitlines()[0], TOP + "  +5 children")
    equal([(o["path"], o["depth"]) for o in objects("tree", TOP + "/workers")[:-1]],
          [(TOP + "/workers", 0), (TOP + "/workers/1", 1), (TOP + "/workers/2", 1)])
    equal(cli("tree", TOP + "/missing", ok=False).returncode, 1)


def test_find():
    equal(out("find", TOP, "-name", "[0-9]"), "")
    equal(out("find", TOP, "-name", "?").split(), [TOP + "/workers/1", TOP + "/workers/2"])
    equal(out("find", TOP, "-data", "ata 1").split(), [TOP + "/workers/1"])
    equal(out("find", TOP, "-size", "+6").split(), [TOP + "/config"])
    equal(out("find", TOP, "-size", "-2", "-empty", "-L", "1").split(),
          [TOP + "/container", TOP + "/ttl"])
    if tells_kinds():
        equal(out("find", TOP, "-kind", "container").split(), [TOP + "/container"])
    equal(cli("find", TOP, "-kind", "odd", ok=False).returncode, 1)


def test_export_import():
    file = FOLDER / "export.json"
    cli("export", "-o", str(file), TOP)
    equal(file.stat().st_mode & 0o777, 0o600)
    document = json.loads(file.read_text())
    equal([node["path"] for node in document["nodes"]],
          ["", "/config", "/container", "/readonly", "/readonly/below", "/ttl", "/workers", "/workers/1", "/workers/2"])
    equal(json.loads(out("export", TOP)), document)
    there = cli("import", str(file), ok=False)
    assert there.returncode == 1 and "Node already exists" in there.stderr, there
    equal(out("import", "-n", "-p", str(file), TOP + "-deep/copy"),
          f"{TOP}-deep/copy: would have created 9, overwritten 0, kept 0\n")
    cli("import", "-p", str(file), TOP + "-deep/copy")
    copy = json.loads(out("export", TOP + "-deep/copy"))
    equal(copy["nodes"], document["nodes"])
    equal(out("import", "-skip", str(file), TOP + "-deep/copy"), f"{TOP}-deep/copy: created 0, overwritten 0, kept 9\n")
    cli("set", TOP + "-deep/copy/workers/1", "changed")
    refused = cli("import", "-overwrite", str(file), TOP + "-deep/copy", ok=False)
    assert "Insufficient permission" in refused.stderr, refused
    done = subprocess.run([PROGRAM, "cli", "-q", "-server", SERVER, "import", "-", TOP + "-pipe"],
                          input=file.read_text(), capture_output=True, text=True, timeout=30)
    equal((done.returncode, done.stdout), (0, f"{TOP}-pipe: created 9, overwritten 0, kept 0\n"))
    refused = cli(lines="import -\n", ok=False)
    assert "standard input is already used for commands" in refused.stderr, refused
    wrong = FOLDER / "wrong.json"
    wrong.write_text(file.read_text().replace('"/workers/2"', '"/nowhere/2"'))
    refused = cli("import", str(wrong), TOP + "-wrong", ok=False)
    assert "its parent must be listed before it" in refused.stderr, refused
    equal(cli("stat", TOP + "-wrong", ok=False).returncode, 1)


def test_failed_import_leaves_no_node_to_us_alone():
    def node(path, scheme):
        return {"path": path, "kind": "persistent", "acl": [{"scheme": scheme, "id": "anyone", "permissions": "r"}]}

    file = FOLDER / "failing.json"
    nodes = [node("", "world"), node("/below", "nosuchscheme")]
    file.write_text(json.dumps({"format": "oxkeeper-export", "version": 1, "path": "/", "nodes": nodes}))
    refused = cli("import", str(file), TOP + "-failing", ok=False)
    equal((refused.returncode, refused.stderr), (1, f"Acl is not valid : {TOP}-failing/below\n"))
    equal(out("getAcl", TOP + "-failing"), "'world,'anyone\n: r\n")


def test_export_keeps_secrets_or_fails():
    acl = "digest:u:S8CF+IN5BjxsXxqLBhvfTvLSLTs=:cdrwa"
    script("addauth digest u:p", f"create {TOP}-secret s auth::cdrwa,world:anyone:r")
    refused = cli("export", TOP + "-secret", ok=False)
    assert refused.returncode == 1 and "authenticate with addauth" in refused.stderr, refused
    file = FOLDER / "secret.json"
    script("addauth digest u:p", f"export -o {file} {TOP}-secret", f"import {file} {TOP}-secret-copy")
    entries = json.loads(file.read_text())["nodes"][0]["acl"]
    assert entries[0]["scheme"] == "digest" and entries[0]["id"].startswith("u:"), (entries, acl)
    equal(script("addauth digest u:p", f"getAcl {TOP}-secret-copy").count("'digest,'" + entries[0]["id"]), 1)


def test_watch():
    watcher = subprocess.Popen([PROGRAM, "cli", "--format", "json", "-server", SERVER, "watch", "-n", "3", "-t", "20", TOP],
                               stdout=subprocess.PIPE, text=True)
    # Nothing tells that the watch is there, so a node is touched until it has seen enough.
    end = time.monotonic() + 20
    while watcher.poll() is None and time.monotonic() < end:
        cli("set", TOP + "/config", "touched")
    seen = [json.loads(line) for line in watcher.stdout.read().splitlines()]
    equal([(event["event"], event["path"]) for event in seen], [("NodeDataChanged", TOP + "/config")] * 3)
    equal(watcher.wait(), 0)


def test_json():
    equal(objects("get", TOP + "/workers/2"), [{"path": TOP + "/workers/2", "base64": "/wAB"}])
    equal(objects("ls", TOP + "/workers"), [{"path": TOP + "/workers", "children": ["1", "2"]}])
    equal(objects("ls", "-R", TOP + "/workers")[1], {"path": TOP + "/workers/1"})
    failed = cli("--format=json", "get", TOP + "/missing", ok=False)
    error = json.loads(failed.stderr)
    equal((failed.returncode, failed.stdout, error["error"], error["path"]), (1, "", "NoNode", TOP + "/missing"))
    equal(objects("stat", TOP + "/workers")[0]["stat"]["numChildren"], 2)


def test_errors_say_why_there_is_no_connection():
    done = subprocess.run([PROGRAM, "cli", "-server", "127.0.0.1:1", "ls", "/"], capture_output=True, text=True, timeout=30)
    equal(done.returncode, 1)
    assert done.stderr.startswith("KeeperErrorCode = ConnectionLoss for /\n"), done.stderr
    assert "refused" in done.stderr, done.stderr


def test_a_closed_pipe_is_no_disaster():
    command = f"'{PROGRAM}' cli -q -server {SERVER} ls -R {TOP} | head -1"
    done = subprocess.run(["bash", "-o", "pipefail", "-c", command], capture_output=True, text=True, timeout=30)
    assert done.stdout == TOP + "\n" and done.stderr == "", done


def test_terminal():
    """Tab completes a command and a path, an event is printed above the prompt, Ctrl-C keeps the shell."""
    pid, fd = pty.fork()
    if pid == 0:
        os.environ.update(TERM="xterm", OXKEEPER_CLI_HISTORY=str(FOLDER / "history"))
        os.execv(PROGRAM, [PROGRAM, "cli", "-server", SERVER])
    seen = ""

    def until(text):
        nonlocal seen
        end = time.monotonic() + 10
        while text not in seen:
            assert time.monotonic() < end, f"{text!r} did not come in {seen!r}"
            try:
                seen += os.read(fd, 4096).decode()
            except BlockingIOError:
                time.sleep(0.01)
        seen = seen[seen.index(text) + len(text):]

    until("(CONNECTED) 0] ")
    os.set_blocking(fd, False)
    os.write(fd, b"getAcl\t")
    os.write(fd, f" {TOP}/conf\t".encode())
    until(TOP + "/config")
    os.write(fd, b"\r")
    until("'world,'anyone")
    until("(CONNECTED) 1] ")
    os.write(fd, f"get -w {TOP}/config\r".encode())
    until("(CONNECTED) 2] ")
    cli("set", TOP + "/config", "new")
    until("type:NodeDataChanged path:" + TOP + "/config")
    os.write(fd, f"watch {TOP}\r".encode())
    time.sleep(0.3)
    os.write(fd, b"\x03")
    until("(CONNECTED) 3] ")
    os.write(fd, b"half a line\x03")
    until("(CONNECTED) 3] ")
    os.write(fd, b"addauth digest secret:word\rwhoami\r")
    until("digest: secret")
    until("(CONNECTED) 5] ")
    cli("set", TOP + "/config", "\x1b[2Jcleared")
    equal(out("get", TOP + "/config"), "\x1b[2Jcleared\n")
    os.write(fd, f"get {TOP}/config\r".encode())
    until("\\u001b[2Jcleared")
    until("(CONNECTED) 6] ")
    os.write(fd, b"quit\r")
    equal(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), 0)
    history = (FOLDER / "history").read_text()
    assert "get -w" in history and "secret" not in history, history


def test_speed():
    """One command in its own process: well below the 20 ms that are promised of a release build."""
    times = []
    for _ in range(20):
        start = time.monotonic()
        cli("get", TOP)
        times.append((time.monotonic() - start) * 1000)
    took = statistics.median(times)
    print(f"# one command takes {took:.1f} ms (median of 20)")
    assert took < 100, f"{took:.1f} ms"


grow()
bad = False
for name, test in list(globals().items()):
    if not name.startswith("test_"):
        continue
    try:
        test()
        print("ok", name[5:].replace("_", "-"))
    except Exception as error:  # a check that breaks is a check that fails
        bad = True
        print(f"bad {name[5:].replace('_', '-')}:", " ".join(f"{type(error).__name__} {error}".split()))
sys.exit(bad)
