"""The web page of one member, in Chromium, while clients use the other members and members fail."""

import contextlib
import json
import re
import ssl
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest
from features.web.browser import Browser
from harness import hosts
from harness.admin import SUPER_LOGIN, SUPER_USER_LINES
from harness.client import Client
from harness.ensemble import IDLE_MS, OX3, Ensemble, Kinds
from harness.faults import paused
from harness.hosted import quorum_tls
from harness.processes import cpu_seconds, wait_until_idle
from harness.site import EMPTY_SITE, Site
from harness.wire import Address
from lib.free_ports import free_ports

EPHEMERAL = 1
VARIANT = pytest.mark.slow(reason="repeats the browser test on another kind of ensemble", minutes=1.5)

pytestmark = [pytest.mark.oxkeeper, pytest.mark.needs("chromium"), pytest.mark.load(1)]


class Members(Ensemble):
    """With a `network`, each member has a host of its own, and the browser is on none of them."""

    def __init__(self, kinds: Kinds, network: hosts.Hosts | None = None, extra: Sequence[str] = (), site: Site = EMPTY_SITE) -> None:
        self.network = network
        self.hosts = {n: network.address(n) if network else "127.0.0.1" for n in kinds}
        lines = [f"maxSessionTimeout={IDLE_MS}", "4lw.commands.whitelist=srvr", "syncLimit=20", *SUPER_USER_LINES, *extra]
        super().__init__(kinds, {n: [host] for n, host in self.hosts.items()}, lines, site)

        self.admin_ports = dict(zip(kinds, free_ports(len(kinds)), strict=True))
        for n, kind in kinds.items():
            if kind == "ox":
                self.add(n, "admin.enableServer=true", f"admin.serverAddress={self.hosts[n]}", f"admin.serverPort={self.admin_ports[n]}")
            if network:
                self.add(n, *(f"server.{m}={one.peer_address(self.hosts[m])};{one.port}" for m, one in self.members.items()))

    def add(self, n: int, *lines: str) -> None:
        self.config(n).write_text(self.config(n).read_text() + "\n".join([*lines, ""]))

    def prefix(self, n: int) -> list[str]:
        return self.network.prefix(n) if self.network else []

    def client(self, n: int) -> Address:
        return self.hosts[n], self.members[n].port

    def connect(self, n: int) -> Client:
        return Client(self.client(n), IDLE_MS, wait=60)

    def page(self, n: int, scheme: str = "http") -> str:
        return f"{scheme}://{self.hosts[n]}:{self.admin_ports[n]}/"


@contextlib.contextmanager
def flood(client: Client) -> Iterator[list[float]]:
    """Yields the times of its requests."""
    times: list[float] = []
    has_ended = threading.Event()

    def read() -> None:
        while not has_ended.wait(0.005):
            client.get("/")
            times.append(time.monotonic())

    reader = threading.Thread(target=read)
    reader.start()
    try:
        yield times
    finally:
        has_ended.set()
        reader.join()


def follow_a_lock(browser: Browser, members: Members) -> Client:
    """Returns the last owner, which is a client of member 2."""
    first = members.connect(1)
    first.create("/locks")
    first.create("/locks/db", flags=EPHEMERAL)
    browser.until("the lock", lambda: "ephemeral" in browser.go("/locks/db"))
    browser.shows("#owner", hex(first.session), "server.1")
    link = browser.run("return location.href")

    first.end()
    second = members.connect(2)
    second.create("/locks/db", flags=EPHEMERAL)
    browser.shows("#owner", hex(second.session), f":{second.socket.getsockname()[1]} to server.2")
    assert link.endswith("/?path=/locks/db#tree")

    browser.go("/locks")
    browser.shows("#owner", "/locks/db", hex(second.session))
    return second


def follow_a_flood(browser: Browser, client: Client) -> None:
    def shown_rate() -> float:
        found = re.search(rf"{client.session:#x}.*server\.2\s+([\d.]+) /s", browser.text("#talkers-body tbody tr"))
        return float(found[1]) if found else 0

    with flood(client) as times:
        browser.until("the flood", lambda: shown_rate() > 0.7 * sum(time.monotonic() - at < 3 for at in times[:]) / 3 > 10)
    # With a half-life of a minute, this would take longer than the browser waits.
    browser.until("the end of the flood", lambda: shown_rate() < 5)


def follow_an_outage(browser: Browser, members: Members, scheme: str) -> None:
    members.kill(2)
    browser.shows("#members", "degraded", "Next step: start or repair server.2")
    browser.shows("#talkers", "Cannot ask server.2: it is down")
    browser.until("the title", lambda: browser.run("return document.title").startswith("degraded"))
    assert browser.run("return document.querySelector('#talkers .gaps a').href").startswith(members.page(2, scheme))

    members.kill(3)
    browser.shows("#members", "unavailable", "no-quorum.md")
    browser.until("no healthy member", lambda: browser.run("return document.querySelectorAll('.member.down').length") == 3)
    assert "an election would take" not in browser.text("#members")
    for section in ("tree", "subtrees"):
        browser.shows(f"#{section}.stale", "not current")

    members.start(2, 3)
    members.leader()
    members.connect(2).set("/locks", b"after the outage")
    browser.shows("#tree:not(.stale)", "after the outage")
    browser.shows("#subtrees:not(.stale)", "16 B")


def follow_all(browser: Browser, members: Members, scheme: str = "http") -> None:
    follow_a_flood(browser, follow_a_lock(browser, members))
    follow_an_outage(browser, members, scheme)
    assert not browser.errors()


@pytest.mark.slow(reason="starts a browser again; CI drives the page on one server", minutes=1)
def test_on_one_host() -> None:
    with Members(OX3) as members, Browser() as browser:
        members.start_led_by_3()
        browser.open(members.page(1))
        follow_all(browser, members)


@VARIANT
@pytest.mark.root
def test_on_separate_hosts() -> None:
    if obstacle := hosts.obstacle():
        pytest.skip(obstacle)

    with contextlib.closing(hosts.Hosts(3)) as network, Members(OX3, network) as members, Browser() as browser:
        members.start_led_by_3()
        stranger = members.connect(2)
        stranger.create("/mine", flags=EPHEMERAL)
        browser.open(members.page(1) + "?path=/mine")

        # Member 2 trusts the host of member 1, but not its visitor.
        browser.shows("#connections", "server.2", "Numbers replace the session ids")
        browser.shows("#owner", "authenticate as an administrator")
        assert hex(stranger.session) not in browser.text("body")

        browser.authenticate(SUPER_LOGIN)
        follow_all(browser, members)

        with paused(members.members[1]):
            browser.shows("#ensemble.stale", "not current", "server.3")
            browser.shows("#trouble", "not responding", "the page of server.2 or server.3")
        browser.until("the page to recover", lambda: not browser.text("#trouble") and not browser.text(".stale"))


@VARIANT
@pytest.mark.java
def test_beside_a_java_member() -> None:
    with Members({1: "ox", 2: "ox", 3: "java"}) as members, Browser() as browser:
        members.start_led_by_3()
        on_java = members.connect(3)
        on_java.create("/mine", flags=EPHEMERAL)
        browser.open(members.page(1) + "?path=/mine")

        browser.shows("#owner", hex(on_java.session), "the members that have answered", "Cannot ask server.3: it is Apache ZooKeeper")
        follow_all(browser, members)


@VARIANT
@pytest.mark.needs("openssl")
def test_over_https(tmp_path: Path) -> None:
    lines = [*quorum_tls(str(tmp_path), ["127.0.0.1"]), "admin.forceHttps=true", "admin.needClientAuth=false"]
    with Members(OX3, extra=lines) as members, Browser() as browser:
        members.add(3, "admin.needClientAuth=true")
        members.start_led_by_3()
        browser.open(members.page(1, "https"))

        # Member 1 has a certificate, but does not lend it to its visitor.
        browser.shows("#talkers", "Cannot ask server.3: its page needs a client certificate")
        tls = ssl.create_default_context(cafile=tmp_path / "trusted.pem")
        tls.load_cert_chain(tmp_path / "member.pem")
        with urllib.request.urlopen(members.page(3, "https") + "api/member?id=3&route=top", context=tls) as response:
            assert json.load(response)["mode"] == "leader"

        follow_all(browser, members, "https")


@pytest.mark.slow(reason="loads a million znodes, and measures the CPU time of an optimized build for two minutes", minutes=4)
def test_an_open_page_costs_less_than_a_hundredth_of_a_core(record_property: Callable[[str, object], None]) -> None:
    def share_of_a_core(seconds: float) -> float:
        before = cpu_seconds(pids)
        time.sleep(seconds)
        return (cpu_seconds(pids) - before) / seconds

    with Members(OX3, site=Site(znodes=1_000_000)) as members, Browser() as browser:
        members.start_led_by_3(600)
        pids = [members.members[1].pid]
        wait_until_idle(pids)
        idle = share_of_a_core(30)

        browser.open(members.page(1) + "?path=/site")
        browser.shows("#subtrees", "/site")
        browser.go(browser.until("a child", lambda: browser.rows("/site/"))[0])
        cost = share_of_a_core(90) - idle

        assert not browser.text(".stale")
        record_property("summary", f"{100 * cost:.2f} % of a core")
        assert cost < 0.01, f"{100 * cost:.2f} % of a core, beside {100 * idle:.2f} % without the page"
