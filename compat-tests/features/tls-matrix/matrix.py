"""matrix.py DIRECTORY JAVA_COMMAND...: gives the same stores and the same Java peer to Oxkeeper and to ZooKeeper's TLS classes.

A row has three outcomes: on the client port, on an incoming quorum connection, and on an outgoing one.
"""

import contextlib
import functools
import itertools
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import programs
from harness.server import SETTINGS, Server, enlist

YES, NO = "accepted accepted accepted", "refused refused refused"
CA = "basicConstraints=critical,CA:TRUE\n"
HOST = "subjectAltName=DNS:localhost,IP:127.0.0.1\n"
P256 = "EC -pkeyopt ec_paramgen_curve:P-256"
KEYS = {"P-384": P256.replace("256", "384"), "P-521": P256.replace("256", "521"), "RSA-2048": "RSA", "Ed25519": "ED25519",
        "Ed448": "ED448", "RSA-PSS": "RSA-PSS", "RSA-3072-e3": "RSA -pkeyopt rsa_keygen_bits:3072 -pkeyopt rsa_keygen_pubexp:3"}
NUMBERS = itertools.count(1)
WEAK = "weak algorithms need allowWeakAlgorithms"


def openssl(words: str) -> None:
    subprocess.run(["openssl", *words.split()], check=True, capture_output=True)


def issue(issuer: str | None, extensions: str = HOST, key: str = P256, more: str = "", subject: str = "", key_of: str = "") -> str:
    """Returns NAME, with the files NAME.key, NAME.crt, NAME.chain and NAME.p12. Without an issuer it is self-signed."""
    name = f"c{next(NUMBERS)}"
    openssl(f"pkey -in {key_of}.key -out {name}.key" if key_of else f"genpkey -algorithm {key} -out {name}.key")
    openssl(f"req -new -key {name}.key -subj /CN={subject or name} -out request")
    Path("extensions").write_text(extensions)
    signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else f"-signkey {name}.key"
    openssl(f"x509 -req -in request {signer} -set_serial {4096 + int(name[1:])} -days 30 -extfile extensions -out {name}.crt {more}")
    Path(f"{name}.chain").write_text(Path(f"{name}.crt").read_text() + (Path(f"{issuer}.chain").read_text() if issuer else ""))
    return export(name, f"{name}.p12")[:-4]


def export(name: str, file: str, more: str = "") -> str:
    openssl(f"pkcs12 -export -inkey {name}.key -in {name}.chain -passout pass:sesame -out {file} {more}")
    return file


def joined(file: str, *parts: str) -> str:
    Path(file).write_text("".join(Path(part).read_text() for part in parts))
    return file


def java(*words: object) -> str:
    assert JAVA.stdin and JAVA.stdout
    print(*words, sep="\t", file=JAVA.stdin, flush=True)
    return JAVA.stdout.readline().strip()


@dataclass
class Row:
    """`expected` is Java's outcome. `differs` is Oxkeeper's, with the reason, if that is different on purpose."""

    name: str
    peer: str
    own: str
    trust: str
    expected: str = YES
    differs: tuple[str, str] | None = None
    settings: tuple[str, ...] = ()
    version: str = "TLSv1.3"


def rows() -> Iterator[Row]:
    root = issue(None, CA, "RSA")
    good = issue(root)
    row = functools.partial(Row, peer=good, own=f"{good}.p12", trust=joined("root.pem", f"{root}.crt"))

    def under(name: str, *anchors: str, peer: str = "", **more: object) -> Row:
        return row(name, peer=peer or issue(anchors[-1]), trust=joined("trust.pem", *(f"{one}.crt" for one in anchors)), **more)

    yield row("plain")
    for kind, key in KEYS.items():
        holder = issue(root, key=key)
        yield row(f"key-{kind}", peer=holder, own=f"{holder}.p12")
        differs = (NO, "these keys need TLS 1.3") if kind in ("Ed448", "RSA-PSS") else None
        yield row(f"key-{kind}-TLSv1.2", peer=holder, own=f"{holder}.p12", version="TLSv1.2", differs=differs,
                  settings=("enabledProtocols=TLSv1.2",))
        yield under(f"ca-{kind}", issue(None, CA, key_of=holder))
    yield row("sha512", peer=issue(issue(root, CA), more="-sha512"))
    yield row("pss-signature", peer=issue(root, more="-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"))
    yield row("md5", peer=issue(root, more="-md5"), expected=NO, settings=("allowWeakAlgorithms=true",))
    sha1 = functools.partial(row, peer=issue(root, more="-sha1"), expected="accepted refused accepted")
    yield sha1("sha1", differs=(NO, WEAK))
    yield sha1("sha1-allowed", settings=("allowWeakAlgorithms=true",), differs=(YES, "as on Java 17; Java 25 refuses it from a member"))
    short_key = issue(root, key="RSA -pkeyopt rsa_keygen_bits:1024")
    yield row("rsa-1024", peer=short_key, differs=(NO, WEAK))
    yield row("rsa-1024-allowed", peer=short_key, settings=("allowWeakAlgorithms=true",))
    explicit = "certificatePolicies=1.2.3\npolicyConstraints=critical,requireExplicitPolicy:0\n"
    mapped = explicit + "policyMappings=critical,1.2.3:1.2.4\n"
    for name, intermediate, leaf, expected in [
        ("leaf-is-ca", "", CA, YES),
        ("any-purpose", "extendedKeyUsage=emailProtection", "extendedKeyUsage=anyExtendedKeyUsage", YES),
        ("server-only", "", "extendedKeyUsage=serverAuth", "refused refused accepted"),
        ("client-only", "", "extendedKeyUsage=clientAuth", "accepted accepted refused"),
        ("netscape-server", "", "nsCertType=server", "refused refused accepted"),
        ("no-digital-signature", "", "keyUsage=critical,keyAgreement", NO),
        ("no-certificate-signing", "keyUsage=critical,cRLSign", "", NO),
        ("unknown-critical", "", "1.2.3.4=critical,DER:0500", NO),
        ("any-policy", "certificatePolicies=critical,2.5.29.32.0\ninhibitAnyPolicy=critical,1", "", YES),
        ("explicit-policy", explicit, "certificatePolicies=1.2.3", YES),
        ("explicit-policy-missing", explicit, "", NO),
        ("mapped-policy", mapped, "certificatePolicies=1.2.4", YES),
        ("mapped-policy-original", mapped, "certificatePolicies=1.2.3", NO),
        ("permitted-address", "nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0", "", YES),
        ("excluded-name", "nameConstraints=critical,excluded;DNS:localhost", "", NO),
        ("permitted-directory", "nameConstraints=critical,permitted;dirName:d\n[d]\nCN=leaf", "", YES),
        ("other-directory", "nameConstraints=critical,permitted;dirName:d\n[d]\nCN=other", "", NO),
    ]:
        yield row(name, peer=issue(issue(root, CA + intermediate), HOST + leaf, subject="leaf"), expected=expected)
    yield row("expired", peer=issue(root, more="-days -1"), expected=NO)
    yield row("expired-intermediate", peer=issue(issue(root, CA, more="-days -1")), expected=NO)
    yield row("path-too-long", peer=issue(issue(issue(root, CA.strip() + ",pathlen:0"), CA)), expected=NO)
    yield row("name-of-its-ca", peer=issue(root, subject=root))
    yield row("renewed-root", peer=issue(None, CA + HOST, subject=root, key_of=root))
    yield row("imitated-root", peer=issue(issue(None, CA, subject=root)), expected=NO)
    yield row("other-host", peer=issue(root, "subjectAltName=DNS:other.example"), expected="accepted refused refused")
    yield under("expired-root", issue(None, CA, more="-days -1"))
    yield under("intermediate-as-anchor", issue(root, CA))
    yield under("two-roots-of-one-name", issue(None, CA, subject=root), root)
    yield under("anchor-is-no-ca", issue(None, "basicConstraints=CA:FALSE"), expected=NO)
    lone = issue(None)
    yield under("pinned", lone, peer=lone)
    yield under("constrained-root", issue(None, CA + "nameConstraints=critical,excluded;DNS:localhost"),
                differs=(NO, "Java ignores the name constraints of a trust anchor"))
    Path("ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n")
    kept, revoked = (issue(root, HOST + f"crlDistributionPoints=URI:file://{Path.cwd()}/root.crl") for _ in range(2))
    Path("index").touch()
    for action in f"-revoke {revoked}.crt", "-gencrl -out root.crl":
        openssl(f"ca -config ca.cnf -cert {root}.crt -keyfile {root}.key {action}")
    for setting in "crl", "ocsp":
        for name, peer, expected in ("good", kept, YES), ("revoked", revoked, NO), ("unknown", good, NO):
            yield row(f"{setting}-{name}", peer=peer, expected=expected, settings=(f"{setting}=true",))
    openssl(f"pkcs8 -topk8 -v1 PBE-SHA1-3DES -in {good}.key -passout pass:sesame -out encrypted.key")
    yield row("pem", own=joined("own.pem", "encrypted.key", f"{good}.chain"))
    for name, more in ("legacy", "-legacy"), ("no-mac", "-nomac"), ("rc4", "-legacy -keypbe PBE-SHA1-RC4-128 -certpbe PBE-SHA1-RC2-128"):
        yield row(f"openssl-{name}", own=export(good, f"{name}.p12", more))
    for kind, file in ("JKS", "java.jks"), ("PKCS12", "java.p12"), ("BC", "bc.p12"):
        java("store", kind, f"{good}.p12", f"{issue(None, CA, subject=root, key_of=root)}.crt", "keys-" + file)
        java("store", kind, f"{issue(None)}.p12", f"{root}.crt", "trust-" + file)
        yield row(f"store-{kind}", own="keys-" + file, trust="trust-" + file)
    yield row("key-entry-is-not-trusted", trust=f"{good}.p12", expected=NO)


def ours(row: Row, settings: list[str]) -> str:
    """Oxkeeper is member 2. The peer listens as member 1, and connects as member 3."""
    members = {n: Server(programs.under_test(), Path(f"members-{row.name}", str(n))) for n in (1, 2, 3)}
    server = members[2]
    only_tls = {"clientPort": None, "clientPortAddress": None, "secureClientPort": server.port, "secureClientPortAddress": server.host}
    server.configure(SETTINGS | enlist(members) | only_tls, "sslQuorum=true", "preAllocSize=64", *settings)

    own_election_port, peer_election_port = server.ports[2], members[1].ports[2]
    with server:
        while server.is_running:
            with contextlib.suppress(OSError), socket.create_connection((server.host, own_election_port)):
                return java("ours", f"{row.peer}.p12", row.version, server.port, own_election_port, peer_election_port)
            time.sleep(0.02)
    return NO


def compare(row: Row) -> None:
    settings = [f"keyStore.location={row.own}", f"trustStore.location={row.trust}", "keyStore.password=sesame",
                "trustStore.password=sesame", *row.settings]
    settings = [prefix + setting for prefix in ("ssl.", "ssl.quorum.") for setting in settings]
    found = java("java", f"{row.peer}.p12", row.version, *settings), ours(row, settings)
    if found == (row.expected, row.differs[0] if row.differs else row.expected):
        print("PASS", row.name, row.differs[1] if row.differs else "", flush=True)
    else:
        print("FAIL", row.name, f"Java: {found[0]}; Oxkeeper: {found[1]}", flush=True)


if __name__ == "__main__":
    os.chdir(sys.argv[1])
    with subprocess.Popen(sys.argv[2:], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as JAVA:
        for each in rows():
            compare(each)
