"""Lets pytest find every test below this directory, and gives the tests their environment. The parts are in `discovery`."""

import os
import re
import shlex
import signal
import tempfile
from collections.abc import Generator
from pathlib import Path

import pytest
from discovery import catalog, omissions, scripts
from discovery.verdicts import Verdicts
from harness import programs

# Another test runs each of these, in an environment of its own.
collect_ignore = [
    "features/live/separate_hosts.py",
    "release/docs/self_test.py",
    "release/package/formats.sh",
    "release/package/run.sh",
    "stress/faults/run.sh",
    "systems/flink/flow.sh",
    "systems/hbase/flow.sh",
    "systems/kafka/flow.sh",
    "tools/oxcli/beyond.py",
    "tools/test-server/checks.py",
]

DEFINES_A_TEST = re.compile(r"^\s*(async )?def test|^test = ", re.MULTILINE)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--catalog", type=Path, metavar="FILE", help="write the collected tests to this file, as JSON for scripts/test")


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    # The workers of pytest-xdist inherit the environment, and report to this process.
    if hasattr(config, "workerinput"):
        return

    # scripts/test stops a step with SIGTERM. The test then removes its files, as after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    os.environ["PYTHONPATH"] = str(programs.COMPAT)
    os.environ["SERVER_CMD"] = shlex.join(programs.under_test().command)

    descriptor, ports = tempfile.mkstemp(prefix="oxkeeper-ports.")
    os.close(descriptor)
    config.add_cleanup(lambda: os.remove(ports))
    os.environ.setdefault("TEST_PORTS_FILE", ports)

    if terminal := config.pluginmanager.get_plugin("terminalreporter"):
        config.pluginmanager.register(Verdicts(terminal))


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makemodule(module_path: Path, parent: pytest.Collector) -> Generator[None, pytest.Module, pytest.File]:
    """A file without a test is not imported, because it may be a program."""
    module = yield
    if DEFINES_A_TEST.search(module_path.read_text(errors="replace")):
        return module
    return scripts.Script.from_parent(parent, path=module_path)


def pytest_collect_file(file_path: Path, parent: pytest.Collector) -> pytest.Collector | None:
    if file_path == programs.COMPAT / "integration.rs":
        return omissions.RustTests.from_parent(parent, name=file_path.name, path=file_path)
    if file_path.suffix != ".py" and scripts.is_script(file_path):
        return scripts.Script.from_parent(parent, path=file_path)
    return None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    if report.passed and isinstance(collector, pytest.File) and (omission := omissions.of_file(collector, report.result)):
        return pytest.CollectReport(report.nodeid, "failed", f"{collector.path}: {omission}", [])
    return report


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    entries = [catalog.describe(item) for item in items]
    if path := config.getoption("--catalog"):
        catalog.write(entries, path)

    for item, entry in zip(items, entries, strict=True):
        # scripts/test limits the time of these.
        if entry.slow_reason:
            item.add_marker(pytest.mark.timeout(0))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if reason := catalog.obstacle(item):
        pytest.skip(reason)

    # Without this check, a missing marker would show only on a machine that lacks Java. lib/common.sh reads the variable.
    may_use_java = item.get_closest_marker("java") or programs.is_java_under_test()
    os.environ["JAVA_IS_UNDECLARED"] = "" if may_use_java else "1"
