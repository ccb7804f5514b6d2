"""Members that say who they are by Kerberos, Oxkeepers alone and mixed with Apache's server, with a KDC of MIT's."""

import contextlib
import os
import shutil
import socket
import subprocess
import threading
import time

import pytest
from harness.ensemble import JAVA_LEADS, OX3, OX_LEADS, Ensemble
from harness.scenarios import MORE_JAVA, OTHER_JAVA, scenarios
from harness.server import wait_for
from lib.free_ports import free_ports

from .secure import SASL, works

REALM = "EXAMPLE.COM"
CIPHERS = "aes256-cts:normal aes128-cts:normal aes256-sha2:normal aes128-sha2:normal"
SECTION = """%s {
    com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true useTicketCache=false
    keyTab="%s" principal="%s";
};
"""
os.environ["PATH"] += ":/usr/sbin"


class Kerberized(Ensemble):
    """Member N is at 127.0.0.N, unless all are at `host`. It is zkquorum/HOST to who dials it, and learner/HOST when it dials.
    The first KDC of the realm is never there."""

    def __init__(self, kinds, host=None, extra=()):
        if not shutil.which("krb5kdc"):
            pytest.skip("there is no KDC: scripts/test --install tickets installs one")
        # With fips-mode as it comes.
        extra = [*SASL[:3], "quorum.auth.kerberos.servicePrincipal=zkquorum/_HOST", *extra]
        super().__init__(kinds, {id: [host or f"127.0.0.{id}"] for id in kinds}, extra)
        self.kdc, (self.dead_port, self.kdc_port) = None, free_ports(2)
        self.write("krb5.conf", f"[libdefaults]\ndefault_realm = {REALM}\nudp_preference_limit = 1\n"
                                f"[realms]\n{REALM} = {{\nkdc = 127.0.0.1:{self.dead_port}\nkdc = 127.0.0.1:{self.kdc_port}\n}}\n")
        self.write("kdc.conf", f"[kdcdefaults]\nkdc_listen = 127.0.0.1:{self.kdc_port}\nkdc_tcp_listen = 127.0.0.1:{self.kdc_port}\n"
                               f"[logging]\nkdc = FILE:{self.folder}/kdc.log\n"
                               f"[realms]\n{REALM} = {{\ndatabase_name = {self.folder}/principal\nkey_stash_file = {self.folder}/stash\n"
                               f"supported_enctypes = {CIPHERS}\n}}\n")
        self.tools = {**os.environ, "KRB5_CONFIG": f"{self.folder}/krb5.conf", "KRB5_KDC_PROFILE": f"{self.folder}/kdc.conf"}
        subprocess.run(["kdb5_util", "create", "-s", "-r", REALM, "-P", "secret"], env=self.tools, check=True, capture_output=True)
        self.start_kdc()

    def write(self, name, text):
        with open(f"{self.folder}/{name}", "w") as file:
            file.write(text)

    def read(self, name):
        with open(f"{self.folder}/{name}") as file:
            return file.read()

    def admin(self, *words):
        subprocess.run(["kadmin.local", *words], env=self.tools, check=True, capture_output=True)

    def start_kdc(self):
        def answers():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.kdc_port)) == 0
        self.kdc = subprocess.Popen(["krb5kdc", "-n"], env=self.tools, stderr=subprocess.DEVNULL)
        wait_for(answers)

    def stop_kdc(self):
        self.kdc.kill()
        self.kdc.wait()

    def granted(self, id, other):
        """How many tickets one member has got for another."""
        return self.read(f"{id}/log").count(f"obtained a ticket for zkquorum/127.0.0.{other}@")

    def keytab(self, name):
        return f"{self.folder}/{name.replace('/', '-')}.keytab"

    def new_keys(self, name, ciphers=CIPHERS):
        """Its keytab has those alone."""
        self.admin("ktadd", "-k", f"{self.folder}/new.keytab", "-e", ciphers, name)
        os.replace(f"{self.folder}/new.keytab", self.keytab(name))

    def enrol(self, id, host=None, learner=None, ciphers=CIPHERS, options=("+requires_preauth",)):
        host = host or f"127.0.0.{id}"
        names = {"QuorumServer": f"zkquorum/{host}", "QuorumLearner": learner or f"learner/{host}"}
        for name in names.values():
            if not os.path.exists(self.keytab(name)):
                self.admin("addprinc", "-randkey", *options, name)
                self.new_keys(name, ciphers)
        self.write(f"{id}/jaas.conf", "".join(SECTION % (section, self.keytab(name), f"{name}@{REALM}") for section, name in names.items()))

    def prefix(self, id):
        flags = f"-Djava.security.auth.login.config={self.folder}/{id}/jaas.conf -Djava.security.krb5.conf={self.folder}/krb5.conf"
        return ["env", f"SERVER_JVMFLAGS={flags} {self.environment.get('SERVER_JVMFLAGS', '')}"]

    def fails_over(self, path):
        """Everybody has dialled somebody, and was dialled."""
        leader = self.leader()
        self.kill(leader)
        second = self.leader()
        works(self, f"{path}-without")
        self.start(leader)
        self.leader()
        works(self, f"{path}-with")
        return f"led by member {leader}, then {second}"

    def end(self):
        self.stop_kdc()
        super().end()


def led(canonical=False, **how):
    """With `canonical`, the configuration has an address where principals have its name."""
    def scenario_of(kinds):
        ensemble = Kerberized(kinds, "127.0.0.1" if canonical else None)
        try:
            if canonical:
                ensemble.environment = {"SERVER_JVMFLAGS": "-Dzookeeper.kerberos.canonicalizeHostNames=true"}
            for id in kinds:
                ensemble.enrol(id, socket.gethostbyaddr("127.0.0.1")[0] if canonical else None, **how)
            ensemble.start_led_by_3()
            said = ensemble.fails_over("/a")
            ensemble.trees()
            return said
        finally:
            ensemble.end()
    return scenario_of


def every_cipher(kinds):
    for cipher in CIPHERS.split():
        led(ciphers=cipher)(kinds)
    led(options=())(kinds)
    return "each of four, and a login that needs no proof"


def kdc_is_away(kinds):
    """Members start without it, and meet when it comes. They have tickets for all others, also for one that they have never reached, and
    do without it while these last: even when one has been refused meanwhile."""
    ensemble = Kerberized(kinds)
    try:
        for id in kinds:
            ensemble.enrol(id)
        ensemble.stop_kdc()
        ensemble.start(3, 1)
        wait_for(lambda: all("no KDC is reachable" in ensemble.read(f"{id}/log") for id in (1, 3)))
        assert not any(ensemble.modes().values())
        ensemble.start_kdc()
        ensemble.leader()
        wait_for(lambda: ensemble.granted(1, 2))
        ensemble.start(2)
        ensemble.leader()
        wait_for(lambda: ensemble.granted(2, 1))
        ensemble.stop_kdc()
        keytab = ensemble.keytab("zkquorum/127.0.0.2")
        shutil.copy(keytab, f"{keytab}.right")
        ensemble.admin("ktadd", "-k", f"{keytab}.wrong", "zkquorum/127.0.0.2")
        os.replace(f"{keytab}.wrong", keytab)
        ensemble.kill(3)
        wait_for(lambda: "rejected the ticket" in ensemble.read("1/log"))
        time.sleep(3)
        os.replace(f"{keytab}.right", keytab)
        ensemble.leader()
        works(ensemble, "/a")
        return "they wait for it, and fail over without it"
    finally:
        ensemble.end()


def kdc_trickles(kinds):
    """The first KDC begins an answer, and never ends it."""
    def trickle(connection):
        with connection, contextlib.suppress(OSError):
            connection.sendall((100_000).to_bytes(4, "big"))
            while True:
                connection.sendall(b"x")
                time.sleep(0.5)

    def serve(listener):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=trickle, args=[listener.accept()[0]], daemon=True).start()
    ensemble = Kerberized(kinds)
    try:
        with socket.create_server(("127.0.0.1", ensemble.dead_port)) as listener:
            threading.Thread(target=serve, args=[listener], daemon=True).start()
            for id in kinds:
                ensemble.enrol(id)
            ensemble.start()
            return f"led by member {ensemble.leader()}"
    finally:
        ensemble.end()


def keys_change(kinds):
    """All keys are replaced, the KDC's own too. Those that stay are not started again."""
    ensemble = Kerberized(kinds)
    try:
        for id in kinds:
            ensemble.enrol(id)
        ensemble.start_led_by_3()
        wait_for(lambda: ensemble.granted(1, 2) and ensemble.granted(2, 1))
        for id in kinds:
            ensemble.new_keys(f"zkquorum/127.0.0.{id}")
            ensemble.new_keys(f"learner/127.0.0.{id}")
        ensemble.admin("cpw", "-randkey", f"krbtgt/{REALM}")
        return ensemble.fails_over("/a")
    finally:
        ensemble.end()


def tickets_end(kinds):
    """Nobody dials, and they are renewed all the same."""
    ensemble = Kerberized(kinds)
    try:
        for id in kinds:
            ensemble.enrol(id, options=["-maxlife", "5 seconds"])
        ensemble.start_led_by_3()
        before = ensemble.granted(1, 2)
        wait_for(lambda: ensemble.granted(1, 2) > before + 1)
        return ensemble.fails_over("/a")
    finally:
        ensemble.end()


def strangers(kinds):
    """Who has a ticket, but is of no member's host, stays outside. So does one with old keys, which tries them once."""
    ensemble = Kerberized(kinds)
    try:
        for id in (1, 2):
            ensemble.enrol(id)
        ensemble.start(1, 2)
        ensemble.leader()
        # The largest id keeps the connections that it dials, and shows its own ticket to the leader.
        for name in ("learner/elsewhere", "bob"):
            ensemble.enrol(3, learner=name)
            ensemble.start(3)
            wait_for(lambda: f"does not authorize {name}@{REALM}" in ensemble.read("3/log"))
            assert not ensemble.modes()[3], f"{name} got in"
            ensemble.kill(3)
        ensemble.enrol(3)
        ensemble.admin("cpw", "-randkey", "learner/127.0.0.3")
        ensemble.start(3)
        wait_for(lambda: "other keys than the keytab" in ensemble.read("3/log"))
        time.sleep(5)
        assert ensemble.read("kdc.log").count("PREAUTH_FAILED") == 1, ensemble.read("kdc.log")
        ensemble.new_keys("learner/127.0.0.3")
        ensemble.leader()
        works(ensemble, "/a")
        return "another host, a user and old keys stay outside; new keys are taken up"
    finally:
        ensemble.end()


pytestmark = pytest.mark.needs("kdc")
test = scenarios([
    ("ox-leads-kerberos", led(), OX_LEADS),
    ("java-leads-kerberos", led(), JAVA_LEADS, MORE_JAVA),
    ("java38-leads-kerberos", led(), {1: "ox", 2: "ox", 3: "java38"}, OTHER_JAVA),
    ("mixed-canonical-names", led(canonical=True), {1: "ox", 2: "java", 3: "ox"}, MORE_JAVA),
    ("mixed-every-cipher", every_cipher, {1: "ox", 2: "java", 3: "ox"}, MORE_JAVA),
    ("ox-kdc-is-away", kdc_is_away, OX3),
    ("ox-kdc-trickles", kdc_trickles, OX3),
    ("ox-keys-change", keys_change, OX3),
    ("ox-tickets-end", tickets_end, OX3),
    ("ox-strangers-with-tickets", strangers, OX3),
])
