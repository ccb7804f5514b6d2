"""Members that lock their connections (TLS) and say who they are (SASL), Oxkeepers alone and mixed with Apache's server.

Keys are made with openssl and keytool.
"""

import os
import shutil
import signal
import subprocess
import time

import pytest
from harness.client import Client
from harness.ensemble import Ensemble
from harness.scenarios import MORE_JAVA, scenarios

JAAS = """
QuorumServer {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_zk="%s";
};
QuorumLearner {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    username="zk"
    password="%s";
};
"""
SASL = ["quorum.auth.enableSasl=true", "quorum.auth.learnerRequireSasl=true", "quorum.auth.serverRequireSasl=true",
        "fips-mode=false"]


def run(*words):
    done = subprocess.run(words, capture_output=True, text=True)
    assert done.returncode == 0, f"{words[0]}: {done.stderr[-300:]}"


def keys(folder, names):
    """A CA, and a key with certificate for each name, as PKCS12; returns the lines that name the stores of one."""
    if not shutil.which("openssl"):
        pytest.skip("openssl makes the keys, and is not installed")
    at = folder.rstrip("/") + "/"
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=test ca", "-keyout", at + "ca.key", "-out", at + "ca.pem")
    for name in names:
        with open(f"{at}{name}.ext", "w") as file:
            file.write("subjectAltName=DNS:localhost,IP:127.0.0.1\n")
        run("openssl", "req", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", "-keyout", f"{at}{name}.key", "-out", f"{at}{name}.csr")
        run("openssl", "x509", "-req", "-in", f"{at}{name}.csr", "-CA", at + "ca.pem", "-CAkey", at + "ca.key", "-CAcreateserial",
            "-days", "2", "-extfile", f"{at}{name}.ext", "-out", f"{at}{name}.pem")
        run("openssl", "pkcs12", "-export", "-inkey", f"{at}{name}.key", "-in", f"{at}{name}.pem", "-certfile", at + "ca.pem", "-passout", "pass:secret", "-out", f"{at}{name}.p12")
    return lambda name: [f"ssl.quorum.keyStore.location={at}{name}.p12", "ssl.quorum.keyStore.password=secret",
                         f"ssl.quorum.trustStore.location={at}ca.pem"]


def configure(ensemble, id, lines):
    """Adds lines to a member's zoo.cfg, in the place of those with the same key."""
    path = f"{ensemble.folder}/{id}/zoo.cfg"
    with open(path) as file:
        before = file.read().splitlines()
    new = {line.split("=", 1)[0] for line in lines}
    kept = [line for line in before if line.split("=", 1)[0] not in new]
    with open(path, "w") as file:
        file.write("\n".join(kept + lines) + "\n")


def works(ensemble, path):
    """Everybody writes, and reads what the others wrote."""
    clients = {id: Client(ensemble.client(id)) for id in ensemble.processes}
    for id, client in clients.items():
        client.create(f"{path}{id}", f"by {id}".encode())
    for client in clients.values():
        client.sync()
        for id in clients:
            assert client.get(f"{path}{id}") == f"by {id}".encode()
    for client in clients.values():
        client.end()


def secured(tls, sasl):
    def scenario_of(kinds):
        ensemble = Ensemble(kinds)
        try:
            if sasl:
                with open(f"{ensemble.folder}/jaas.conf", "w") as file:
                    file.write(JAAS % ("pass", "pass"))
                ensemble.environment = {"SERVER_JVMFLAGS": f"-Djava.security.auth.login.config={ensemble.folder}/jaas.conf"}
                for id in kinds:
                    configure(ensemble, id, SASL)
            if tls:
                of = keys(ensemble.folder, [f"m{id}" for id in kinds])
                for id in kinds:
                    configure(ensemble, id, ["sslQuorum=true", *of(f"m{id}")])
            ensemble.start_led_by_3()
            works(ensemble, "/a")
            # Whoever leads next locks its port as well.
            leader = ensemble.leader()
            ensemble.kill(leader)
            second = ensemble.leader()
            works(ensemble, "/b")
            ensemble.start(leader)
            ensemble.leader()
            works(ensemble, "/c")
            ensemble.trees()
            return f"led by member {leader}, then {second}"
        finally:
            ensemble.end()
    return scenario_of


def changes_over(kinds):
    """From plain to TLS, one member at a time, while the ensemble serves: first everybody understands both, then speaks TLS."""
    ensemble = Ensemble(kinds)
    try:
        of = keys(ensemble.folder, [f"m{id}" for id in kinds])
        ensemble.start()
        ensemble.leader()
        for number, lines in enumerate((["portUnification=true"], ["sslQuorum=true", "portUnification=true"], ["sslQuorum=true", "portUnification=false"])):
            for id in kinds:
                ensemble.kill(id, signal.SIGTERM)
                configure(ensemble, id, lines + of(f"m{id}"))
                ensemble.start(id)
                ensemble.leader()
            works(ensemble, f"/step{number}-")
        ensemble.trees()
        return "three steps"
    finally:
        ensemble.end()


def strangers(kinds):
    """Who has another password, or a certificate of another CA, stays outside; the others go on."""
    ensemble = Ensemble(kinds)
    try:
        for name, password in (("jaas.conf", "pass"), ("wrong.conf", "guess")):
            with open(f"{ensemble.folder}/{name}", "w") as file:
                file.write(JAAS % (password, password))
        right = {"SERVER_JVMFLAGS": f"-Djava.security.auth.login.config={ensemble.folder}/jaas.conf"}
        wrong = {"SERVER_JVMFLAGS": f"-Djava.security.auth.login.config={ensemble.folder}/wrong.conf"}
        for id in kinds:
            configure(ensemble, id, SASL)
        stranger, *others = sorted(kinds)
        ensemble.environment = right
        ensemble.start(*others)
        ensemble.leader()
        ensemble.environment = wrong
        ensemble.start(stranger)
        time.sleep(4)
        assert ensemble.modes()[stranger] == "", "a wrong password got in"
        ensemble.kill(stranger)
        works(ensemble, "/a")
        of = keys(ensemble.folder, ["own"])
        os.makedirs(f"{ensemble.folder}/other")
        other = keys(f"{ensemble.folder}/other", ["own"])
        for id in others:
            ensemble.kill(id)
            configure(ensemble, id, ["sslQuorum=true", *of("own")])
        ensemble.environment = right
        configure(ensemble, stranger, ["sslQuorum=true", *other("own")])
        ensemble.start()
        time.sleep(6)
        assert ensemble.modes()[stranger] == "", "a certificate of another CA got in"
        ensemble.kill(stranger)
        ensemble.leader()
        works(ensemble, "/b")
        return "a wrong password and another CA stay outside"
    finally:
        ensemble.end()


def renewed(kinds):
    """All certificates, and who signs them, are changed in their files while the ensemble serves. Who is started then knows the new
    ones alone, and the others let it in."""
    ensemble = Ensemble(kinds)
    try:
        of = keys(ensemble.folder, ["own"])
        os.makedirs(f"{ensemble.folder}/new")
        keys(f"{ensemble.folder}/new", ["own"])
        for id in kinds:
            configure(ensemble, id, ["sslQuorum=true", "sslQuorumReloadCertFiles=true", *of("own")])
        leader = ensemble.start_led_by_3()
        works(ensemble, "/a")
        for name in ("ca.pem", "own.p12"):
            os.replace(f"{ensemble.folder}/new/{name}", f"{ensemble.folder}/{name}")
        time.sleep(5)
        works(ensemble, "/b")
        follower = next(id for id in kinds if id != leader)
        for id in (follower, leader):
            ensemble.kill(id)
            ensemble.start(id)
            ensemble.leader()
        works(ensemble, "/c")
        return f"members {follower} and {leader} have come back"
    finally:
        ensemble.end()


OX, MIXED, JAVA_LEADS = {1: "ox", 2: "ox", 3: "ox"}, {1: "java", 2: "java", 3: "ox"}, {1: "ox", 2: "ox", 3: "java"}
pytestmark = pytest.mark.needs("openssl")
test = scenarios([
    ("ox-certificates-are-renewed", renewed, OX),
    ("java-leads-certificates-are-renewed", renewed, JAVA_LEADS, MORE_JAVA),
    ("ox-tls", secured(True, False), OX),
    ("ox-sasl", secured(False, True), OX),
    ("ox-leads-tls", secured(True, False), MIXED, MORE_JAVA),
    ("java-leads-tls", secured(True, False), JAVA_LEADS, MORE_JAVA),
    ("ox-leads-sasl", secured(False, True), MIXED, MORE_JAVA),
    ("java-leads-sasl", secured(False, True), JAVA_LEADS, MORE_JAVA),
    ("ox-leads-tls-and-sasl", secured(True, True), MIXED),
    ("mixed-changes-over-to-tls", changes_over, {1: "java", 2: "ox", 3: "ox"}, MORE_JAVA),
    ("ox-strangers-stay-outside", strangers, OX),
])
