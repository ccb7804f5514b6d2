"""compare.py FOLDER CLASSPATH: clients with and without TLS and SASL come to Java's server and to the one under test, in each of
the settings that run.sh has started; both must treat them alike."""

import hashlib
import os
import re
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import client as zk, wire
from harness.wire import text as framed

FOLDER, CLASSPATH = sys.argv[1:3]
KEYS = f"{FOLDER}/keys"
# Java against itself has no differences on purpose.
IS_JAVA = os.environ["SERVER_CMD"].endswith("java-server")
CHALLENGE = (0, 0, 'realm="zk-sasl-md5",nonce="",charset=utf-8,algorithm=md5-sess')
FELL = "Java falls over the empty name and hangs up without a word"
# What the server under test answers instead, and why.
ON_PURPOSE = {
    "want-CBC": ("refused", "suites with CBC are not spoken here"),
    "need-small": ("refused", "RSA keys below 2,048 bits need ssl.allowWeakAlgorithms"),
    "want-TLSv1_2": (("TLSv1.2", "ECDHE-RSA-AES256-GCM-SHA384"), "without ssl.ciphersuites each side has its own favourite"),
    "need-TLSv1_2": (("TLSv1.2", "ECDHE-RSA-AES256-GCM-SHA384"), "TLS 1.2 is accepted by default, as in 3.9.7; 3.9.5 refuses it"),
    "want-TLSv1_3": (("TLSv1.3", "TLS_AES_256_GCM_SHA384"), "without ssl.ciphersuites, the client's preference decides"),
    "need-TLSv1_3": (("TLSv1.3", "TLS_AES_256_GCM_SHA384"), "without ssl.ciphersuites, the client's preference decides"),
    "word-on-tls-port": ("closed", "Java waits for a fifth byte"),
    "replaced-pem": (("host-next", "served", [["ip 127.0.0.1"]] * 2), "Java 17 opens no key that is sealed by AES"),
    "sasl-need-no-name": (([CHALLENGE, (0, -115, -1)], "refused"), FELL),
    "sasl-want-no-name": (([CHALLENGE, (0, 0, -1)], ["ip 127.0.0.1"]), FELL),
    "sasl-strict-no-name": (([CHALLENGE, (0, -124, -1)], "refused"), FELL),
}
WORLD, ALL = ("world", "anyone"), 31
WHO_AM_I, AUTH, SASL = 107, 100, 102
TLS12, TLS13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3


def context(identity=None, version=None, ciphers=None):
    """A client's side of TLS, which takes every server."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.check_hostname, made.verify_mode = False, ssl.CERT_NONE
    if version:
        made.minimum_version = made.maximum_version = version
    # Whether a key is too weak is for the server to say.
    made.set_ciphers((ciphers or "DEFAULT") + ":@SECLEVEL=0")
    if identity:
        made.load_cert_chain(f"{KEYS}/{identity}.pem")
    return made


class Talk(zk.Client):
    """A connection without a session yet; `tls` is a context."""

    def __init__(self, port, tls=None, wait=8.0):
        super().__init__(port, wait=wait, handshake=False)
        if tls:
            self.socket = tls.wrap_socket(self.socket, suppress_ragged_eofs=False)

    def begin(self):
        self.shake_hands(GREETING)
        return self

    def who(self):
        """What the server takes this connection for."""
        answer, at, found = self.call(WHO_AM_I, b""), 4, []
        for _ in range(struct.unpack_from(">i", answer)[0]):
            pair = []
            for _ in range(2):
                length = struct.unpack_from(">i", answer, at)[0]
                pair.append(answer[at + 4:at + 4 + length].decode())
                at += 4 + length
            found.append(" ".join(pair))
        return sorted(found)

    def pour(self, requests, count, wait=20):
        """Sends all of this while it reads the answers. In one thread: two must not use the same TLS connection."""
        left, heard, answers, end = memoryview(requests), bytearray(), [], time.monotonic() + wait
        patience = self.socket.gettimeout()
        self.socket.setblocking(False)
        while len(answers) < count:
            if time.monotonic() > end:
                raise TimeoutError
            idle = 0
            try:
                left = left[self.socket.send(left[:1 << 14]):] if left else left
            except ssl.SSLError as error:
                idle += self.waits(error)
            try:
                more = self.socket.recv(1 << 16)
                if not more:
                    raise ConnectionError("closed")
                heard += more
            except ssl.SSLError as error:
                idle += self.waits(error)
            while len(heard) >= 4 and len(heard) >= (behind := 4 + struct.unpack_from(">i", heard)[0]):
                answers.append(bytes(heard[4:behind]))
                del heard[:behind]
            time.sleep(0.001 if idle else 0)
        self.socket.settimeout(patience)
        return answers

    @staticmethod
    def waits(error):
        if isinstance(error, (ssl.SSLWantReadError, ssl.SSLWantWriteError)):
            return 1
        raise error

    def made(self, path, perms, scheme, id, data=b"secret"):
        """The code that creating this node ends with."""
        acl = struct.pack(">ii", 1, perms) + zk.text(scheme) + zk.text(id)
        return code(lambda: self.call(1, zk.text(path) + zk.text(data) + acl + bytes(4)) and 0)

    def acl(self, path):
        """The first entry of a node's list."""
        answer = self.call(6, zk.text(path))
        perms, length = struct.unpack_from(">ii", answer, 4)
        scheme = answer[12:12 + length]
        length, = struct.unpack_from(">i", answer, at := 12 + length)
        return perms, scheme.decode(), answer[at + 4:at + 4 + length].decode()


GREETING = wire.hello()


def code(deed):
    try:
        return deed()
    except zk.ZkError as error:
        return error.code


def fate(deed):
    """What becomes of a client: an answer, or how it was turned away."""
    try:
        return deed()
    except zk.ZkError as error:
        return f"error {error.code}"
    except TimeoutError:
        return "silence"
    except (OSError, struct.error):
        return "refused"


def ended(connection):
    """Whether the other side hangs up, and what it says before."""
    said = b""
    try:
        while more := connection.recv(1 << 16):
            said += more
    except TimeoutError:
        return "silence", said
    except ssl.SSLEOFError:
        return "cut off", said
    except OSError:
        pass
    return "closed", said


class Side:
    def __init__(self, name):
        self.name, self.plain, self.secure, self.pids = name, {}, {}, {}

    def login(self, setting, identity=None, **more):
        port = self.secure[setting] if setting != "want" else self.plain[setting]

        def deed():
            talk = Talk(port, context(identity, **more)).begin()
            who = talk.who()
            talk.end()
            return who
        return fate(deed)

    def folder(self, setting):
        return f"{FOLDER}/{self.name}-{setting}"


java, ours = Side("java"), Side("ours")
with open(f"{FOLDER}/servers") as table:
    for line in table:
        setting, name, plain, secure, pid = line.split()
        side = java if name == "java" else ours
        side.plain[setting], side.secure[setting], side.pids[setting] = int(plain), int(secure), int(pid)
both = ThreadPoolExecutor(2)


def check(name, question, rest=""):
    """Asks both sides, at the same time."""
    began = time.monotonic()
    left, right = both.map(question, (java, ours))
    if os.environ.get("TIMES"):
        print(f"{time.monotonic() - began:.2f} s", name, flush=True)
    expected = left if IS_JAVA else ON_PURPOSE.get(name, (left,))[0]
    if right == expected:
        why = ON_PURPOSE[name][1] if right != left else rest or str(left)
        print("PASS", name, why[:160])
    else:
        print("FAIL", name, f"java {str(left)[:700]} here {str(right)[:700]}")


def ready(side):
    """Servers are up when they greet."""
    def greets(setting):
        with_tls = context("good", TLS12 if setting == "none" else None) if setting == "none" else None
        port = side.secure[setting] if with_tls else side.plain[setting]
        end = time.monotonic() + 40
        while fate(lambda: Talk(port, with_tls).begin() and "up") != "up":
            if time.monotonic() > end or not os.path.exists(f"/proc/{side.pids[setting]}"):
                with open(f"{side.folder(setting)}/server.log") as log:
                    sys.exit(f"{side.name}-{setting} does not start: {log.read()[-600:]}")
            time.sleep(0.1)
    for setting in side.plain:
        greets(setting)


list(both.map(ready, (java, ours)))

# ---- half a handshake, left open: what becomes of it is seen at the end ------------------------


def hello():
    """A client's first words."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    shy = context("good").wrap_bio(incoming, outgoing)
    try:
        shy.do_handshake()
    except ssl.SSLWantReadError:
        pass
    return outgoing.read()


def abandoned(side, seconds=14):
    connection = socket.create_connection(("127.0.0.1", side.secure["need"]), timeout=seconds)
    connection.sendall(hello()[:100])
    return ended(connection)


later = {side.name: ThreadPoolExecutor(1).submit(abandoned, side) for side in (java, ours)}

# ---- who is let in, and as whom -----------------------------------------------------------------

CLIENTS = ["good", "ec", "one", "ec-one", "special", "admin", "expired", "expired-one", "host-only", "authority", "through", "unlinked",
           "through-one", "of-old", "of-old-one", "stranger", "alone", "self", "self-expired",
           "leaf", "minted", "small", "of-gone", "of-gone-one"]
for identity in [None, *CLIENTS]:
    check(f"need-{identity or 'nobody'}", lambda side: side.login("need", identity))
for identity in (None, "good", "one", "ec-one", "expired-one", "stranger", "self"):
    check(f"want-{identity or 'nobody'}", lambda side: side.login("want", identity, version=TLS12))
for identity in [None, "good", "stranger", "expired"]:
    check(f"none-{identity or 'nobody'}", lambda side: side.login("none", identity))
check("want-by-tls-1.3", lambda side: side.login("want", "one", version=TLS13))



def counted(side):
    """What the server's own figures say of four clients that were sent away."""
    names = ("zk_auth_failed_count", "zk_unsuccessful_handshake", "zk_connection_rejected", "zk_tls_handshake_exceeded")

    def figures():
        found = dict(line.split("\t") for line in zk.word(side.plain["strict"], "mntr").splitlines() if "\t" in line)
        return [float(found.get(name, -1)) for name in names]
    before = figures()
    for identity in (None, "stranger", "expired", "alone"):
        side.login("strict", identity)
    time.sleep(0.3)
    return [int(after - at_first) for at_first, after in zip(before, figures())]


check("refused-and-counted", counted)

# ---- versions and ciphers ------------------------------------------------------------------------


def agreed(side, setting, **more):
    port = side.plain[setting] if setting == "want" else side.secure[setting]

    def deed():
        talk = Talk(port, context("good", **more)).begin()
        return talk.socket.version(), talk.socket.cipher()[0]
    return fate(deed)


for setting in ("need", "want", "none", "strict"):
    for version in (TLS12, TLS13):
        check(f"{setting}-{version.name}", lambda side: agreed(side, setting, version=version))
check("want-CBC", lambda side: agreed(side, "want", version=TLS12, ciphers="ECDHE-RSA-AES128-SHA256"))
for ciphers in ("ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305", "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384"):
    check(f"none-{ciphers}", lambda side: agreed(side, "none", version=TLS12, ciphers=ciphers))

# ---- a certificate's rights ----------------------------------------------------------------------

GOOD, EC = "CN=good,OU=dev,O=Acme,C=DE", "CN=ec"


def rights(side):
    good, ec, admin = (Talk(side.secure["need"], context(name)).begin() for name in ("good", "ec", "admin"))
    special = Talk(side.secure["need"], context("special")).begin()
    plain = Talk(side.plain["need"]).begin()
    own = next(who for who in special.who() if who.startswith("x509"))[5:]
    told = [good.made("/x509", ALL, *WORLD), good.made("/x509/own", ALL, "x509", GOOD), good.made("/x509/other", ALL, "x509", EC),
            good.made("/x509/auth", ALL, "auth", ""), special.made("/x509/special", ALL, "x509", own),
            good.made("/x509/none", ALL, "x509", "no name"), plain.made("/x509/plain", ALL, "auth", "")]
    for path in ("own", "other", "auth", "special"):
        for client in (good, ec, admin, special, plain):
            told.append(code(lambda: client.get(f"/x509/{path}")))
        told.append(admin.acl(f"/x509/{path}"))
    # The packet auth asks for the same certificate once more.
    told += [code(lambda: good.call(AUTH, bytes(4) + zk.text("x509") + zk.text(""), xid=-4)), good.who()]
    told.append(fate(lambda: plain.call(AUTH, bytes(4) + zk.text("x509") + zk.text(""), xid=-4)))
    return told


check("rights", lambda side: fate(lambda: rights(side)), "own, another's, auth, a name with everything in it, the super user, no certificate")

# ---- words, and the wrong language ----------------------------------------------------------------


def word(port, said, tls=None, parts=1, wait=3):
    def deed():
        connection = Talk(port, tls, wait).socket
        for at in range(parts):
            connection.sendall(said[at * len(said) // parts:(at + 1) * len(said) // parts])
            time.sleep(0.05 if parts > 1 else 0)
        return ended(connection)
    return fate(deed)


def settings_shown(side):
    how, said = word(side.secure["need"], b"conf", context("good"))
    return how, re.sub(rb"=(\d{3,}|/.*)", b"=X", said)


for said in (b"ruok", b"isro", b"nope"):
    check(f"word-{said.decode()}", lambda side: word(side.secure["need"], said, context("good")))
    check(f"word-{said.decode()}-one-port", lambda side: (word(side.plain["want"], said, context()), word(side.plain["want"], said)))
check("word-conf", settings_shown)
check("word-in-pieces-one-port", lambda side: word(side.plain["want"], b"ruok", parts=2))
check("word-on-tls-port", lambda side: word(side.secure["need"], b"ruok", wait=1)[0])
check("session-on-tls-port", lambda side: word(side.secure["need"], GREETING)[0])
check("tls-on-plain-port", lambda side: fate(lambda: Talk(side.plain["need"], context("good")).begin().who()))
check("plain-on-one-port", lambda side: fate(lambda: Talk(side.plain["want"]).begin().who()))


def by_hand(port, tls, pieces=1, behind=b""):
    """A handshake whose first words come in pieces, and whose last ones have the first requests behind them."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    shaking = tls.wrap_bio(incoming, outgoing)
    connection = socket.create_connection(("127.0.0.1", port), timeout=6)
    while True:
        try:
            shaking.do_handshake()
            break
        except ssl.SSLWantReadError:
            said = outgoing.read()
            for at in range(pieces):
                connection.sendall(said[at * len(said) // pieces:(at + 1) * len(said) // pieces])
                time.sleep(0.02 if pieces > 1 else 0)
            pieces = 1
            incoming.write(connection.recv(1 << 16))
    shaking.write(behind)
    connection.sendall(outgoing.read())
    heard = b""
    while len(heard) < 37 + 4 * 5:
        try:
            more = shaking.read(1 << 16)
            if not more:
                return "closed", len(heard)
            heard += more
        except ssl.SSLWantReadError:
            more = connection.recv(1 << 16)
            if not more:
                return "closed", len(heard)
            incoming.write(more)
    return len(heard)


PING = framed(struct.pack(">ii", -2, 11))
for name, of in (("need", lambda side: side.secure["need"]), ("one-port", lambda side: side.plain["want"])):
    for version in (TLS12, TLS13):
        if (name, version) != ("need", TLS12):
            check(f"first-request-behind-handshake-{name}-{version.name}",
                  lambda side: fate(lambda: by_hand(of(side), context("good", version), 1, GREETING + PING)))
    check(f"hello-in-pieces-{name}", lambda side: fate(lambda: by_hand(of(side), context("good"), 7, GREETING + PING)))


def resumed(side, version):
    """The second connection goes by the ticket of the first, and is the same client."""
    tls, port = context("good", version), side.plain["want"]
    first = Talk(port, tls).begin()
    first.who()
    connection = tls.wrap_socket(socket.create_connection(("127.0.0.1", port), timeout=8), session=first.socket.session)
    second = Talk.__new__(Talk)
    second.socket, second.xid, second.events = connection, 0, []
    return second.begin().who()


for version in (TLS12, TLS13):
    check(f"resumed-{version.name}", lambda side: fate(lambda: resumed(side, version)))

# ---- much, slowly, and garbage ---------------------------------------------------------------------


def much(port, tls):
    one, two = Talk(port, tls, 20).begin(), Talk(port, tls, 20).begin()
    big, told = os.urandom(900_000), []
    told.append(one.made("/big", ALL, *WORLD, b""))
    one.exists("/big")
    one.call(4, zk.text("/big") + b"\1")
    two.set("/big", big)
    one.ping()
    told += [one.events, one.get("/big") == big]
    # 2,000 requests in one go, and their answers in order.
    reads = b"".join(framed(struct.pack(">ii", xid, 1 if xid % 2 else 4) + (
        zk.text(f"/big/{xid}") + zk.text(b"x" * 100) + zk.OPEN_ACL + bytes(4) if xid % 2 else zk.text(f"/big/{xid - 1}") + b"\0"))
        for xid in range(1001, 3001))
    answers = [struct.unpack_from(">iqi", answer) for answer in one.pour(reads, 2000)]
    told += [[xid for xid, _, _ in answers] == list(range(1001, 3001)), {error for _, _, error in answers}]
    # One that asks for 36 MB and reads none of it, while others are served.
    for xid in range(40):
        one.socket.sendall(framed(struct.pack(">ii", xid, 4) + zk.text("/big") + b"\0"))
    time.sleep(0.5)
    told.append(two.get("/big") == big)
    told.append([struct.unpack_from(">i", answer := one.frame())[0] == xid and answer[20:20 + len(big)] == big for xid in range(40)] == [True] * 40)
    one.end()
    two.end()
    return told


check("much", lambda side: fate(lambda: much(side.secure["need"], context("good"))),
      "900 KB each way, a watch, 2,000 requests at once, a reader that waits")


def garbage(side, inside):
    talk = Talk(side.secure["need"], context("good"), 5).begin()
    if inside:
        talk.socket.sendall(b"\xff" * 64)
        return ended(talk.socket)[0]
    raw = socket.socket(fileno=os.dup(talk.socket.fileno()))
    raw.settimeout(5)
    raw.sendall(b"garbage" * 20)
    return ended(raw)[0]



def unread():
    """A client that asks for 900 KB again and again, and reads nothing, is not listened to for ever: 128 MB of its requests are kept
    (reactor/input.rs), and the kernel has some."""
    talk = Talk(ours.secure["need"], context("good"), 1).begin()
    request = framed(struct.pack(">ii", 1, 4) + zk.text("/big") + b"\0")
    megabyte = request * ((1 << 20) // len(request))
    try:
        for _ in range(160):
            talk.socket.sendall(megabyte)
        return "all 160 MB were taken"
    except TimeoutError:
        return "waits"


if not IS_JAVA:
    # Java is not asked: it makes all the answers, as far as its memory goes.
    told = unread()
    print("PASS" if told == "waits" else "FAIL", "asks-and-never-reads", told)
check("garbage-inside", lambda side: garbage(side, True))
check("garbage-outside", lambda side: garbage(side, False))

# ---- SASL ------------------------------------------------------------------------------------------


def md5(text):
    return hashlib.md5(text).digest()


def answer(challenge, user, password, **other):
    """A client's answer (RFC 2831). `other` replaces directives, or leaves them out."""
    nonce = re.search(rb'nonce="([^"]*)"', challenge)[1].decode()
    said = {"charset": "utf-8", "username": user, "realm": "zk-sasl-md5", "nonce": nonce, "nc": "00000001", "cnonce": "c",
            "digest-uri": "zookeeper/zk-sasl-md5", "maxbuf": "65536", "response": "", "qop": "auth", "authzid": user}
    said.update({name.replace("_", "-"): value for name, value in other.items()})
    said = {name: value for name, value in said.items() if value is not None}
    a1 = md5(f"{user}:{said.get('realm', '')}:{password}".encode("latin-1")) + f":{nonce}:{said['cnonce']}".encode()
    a1 += f":{said['authzid']}".encode() if said.get("authzid") else b""

    def proof(method):
        a2 = f"{method}:{said['digest-uri']}".encode()
        return md5(f"{md5(a1).hex()}:{nonce}:{said['nc']}:c:auth:{md5(a2).hex()}".encode()).hex()
    said["response"] = other.get("response", proof("AUTHENTICATE"))
    plain = ("charset", "nc", "maxbuf", "response", "qop")
    quoted = {name: value if name in plain else '"' + re.sub(r'(["\\])', r"\\\1", value) + '"' for name, value in said.items()}
    return ",".join(f"{name}={value}" for name, value in quoted.items()).encode(), proof("").encode()


class Login(Talk):
    def say(self, token, xid=0):
        self.socket.sendall(framed(struct.pack(">ii", xid, SASL) + (zk.text(token) if token is not None else b"\xff" * 4)))

    def hear(self):
        """Which request, its error, and the token, if one came."""
        heard = self.frame()
        xid, _, error = struct.unpack_from(">iqi", heard)
        length, = struct.unpack_from(">i", heard, 16) if len(heard) > 16 else (None,)
        return xid, error, heard[20:] if length is not None and length >= 0 else length

    def login(self, user, password, first=b"", **other):
        """Errors and tokens of one exchange."""
        self.say(first)
        xid, error, challenge = self.hear()
        if not isinstance(challenge, bytes):
            return [(xid, error, challenge)]
        told = [(xid, error, re.sub(rb'nonce="[^"]*"', b'nonce=""', challenge).decode())]
        token, expected = answer(challenge, user, password, **other)
        self.say(token)
        xid, error, last = self.hear()
        return told + [(xid, error, "proven" if last == b"rspauth=" + expected else last)]


def exchange(side, setting, user, password, behind=lambda talk: talk.who(), **other):
    """An exchange, and what the connection is good for then."""
    talk = Login(side.plain[setting] if side.plain[setting] else side.secure[setting], wait=5).begin()
    told = fate(lambda: talk.login(user, password, **other))
    return told, fate(lambda: behind(talk))


USERS = [("bob", "bob", "bob secret"), ("wrong-password", "bob", "wrong"), ("unknown-user", "mallory", "bob secret"), ("no-name", "", ""),
         ("quotes", "eve", 'e"v\\e,'), ("super", "super", "adminsecret"), ("superPassword", "super", "other"), ("superUser", "admin", "boss")]
for setting in ("need", "want", "strict"):
    for name, user, password in USERS:
        check(f"sasl-{setting}-{name}", lambda side: exchange(side, setting, user, password))
BOB = ("bob", "bob secret")
VARIANTS = {"first-token-with-words": {"first": b"hello"}, "no-qop": {"qop": None}, "qop-auth-int": {"qop": "auth-int"},
            "no-authzid": {"authzid": None}, "authzid-of-another": {"authzid": "admin"}, "empty-authzid": {"authzid": ""},
            "no-charset": {"charset": None}, "no-maxbuf": {"maxbuf": None}, "nonce-of-another": {"nonce": "x"},
            "second-count": {"nc": "00000002"}, "other-realm": {"realm": "other"}, "no-realm": {"realm": None},
            "other-uri": {"digest_uri": "zookeeper/other"}, "uri-in-capitals": {"digest_uri": "ZooKeeper/zk-sasl-md5"},
            "uri-with-service": {"digest_uri": "zookeeper/zk-sasl-md5/zk-sasl-md5"}, "no-response": {"response": None},
            "cipher-nobody-asked-for": {"cipher": "rc4"}, "unknown-directive": {"x": "y"}, "short-response": {"response": "00"}}
for name, other in VARIANTS.items():
    check(f"sasl-{name}", lambda side: exchange(side, "need", *BOB, **other))


def talked(side, setting, deed):
    return fate(lambda: deed(Login(side.plain[setting], wait=5).begin()))


def twice(talk):
    return talk.login(*BOB), fate(lambda: talk.login(*BOB)), fate(talk.who)


def pipelined(talk):
    """The requests behind a token are those of the user already."""
    talk.say(b"", 1)
    token, _ = answer(talk.hear()[2], *BOB)
    who = framed(struct.pack(">ii", 3, WHO_AM_I))
    body = struct.pack(">ii", 2, SASL) + zk.text(token)
    talk.socket.sendall(framed(body) + who + framed(struct.pack(">ii", 4, 4) + zk.text("/") + b"\0"))
    return [struct.unpack_from(">iqi", talk.frame())[::2] for _ in range(3)]


def behind_refusal(talk):
    """Nothing is answered behind a refusal."""
    talk.say(b"", 1)
    token, _ = answer(talk.hear()[2], "bob", "wrong")
    talk.socket.sendall(framed(struct.pack(">ii", 2, SASL) + zk.text(token)) + framed(struct.pack(">ii", 3, WHO_AM_I)))
    return talk.hear(), fate(talk.hear)


def spoken(*tokens):
    """What the last of these tokens is answered with."""
    def deed(talk):
        for token in tokens:
            talk.say(token)
            heard = fate(talk.hear)
        return heard
    return deed


for setting in ("need", "want", "strict"):
    check(f"sasl-twice-{setting}", lambda side: talked(side, setting, twice))
    check(f"sasl-pipelined-{setting}", lambda side: talked(side, setting, pipelined))
    check(f"sasl-refused-{setting}", lambda side: talked(side, setting, behind_refusal))
    check(f"sasl-null-token-{setting}", lambda side: talked(side, setting, spoken(None)))
    check(f"sasl-garbage-{setting}", lambda side: talked(side, setting, spoken(b"", b"\xff,=")))
    check(f"sasl-none-{setting}", lambda side: talked(side, setting, lambda talk: (fate(talk.who), fate(talk.ping))))
check("sasl-none-over-tls-strict", lambda side: side.login("strict", "good"))


def sasl_over_tls(side, setting, identity):
    def deed():
        talk = Login(side.secure[setting], context(identity)).begin()
        return talk.login(*BOB), fate(talk.who)
    return fate(deed)


check("sasl-over-tls", lambda side: sasl_over_tls(side, "strict", "good"))
check("sasl-without-jaas", lambda side: sasl_over_tls(side, "none", None))


def sasl_rights(side):
    clients = {}
    for user, password in (BOB, ("eve", 'e"v\\e,'), ("super", "adminsecret"), ("admin", "boss")):
        clients[user] = Login(side.plain["need"]).begin()
        clients[user].login(user, password)
    clients["nobody"] = Talk(side.plain["need"]).begin()
    bob = clients["bob"]
    told = [bob.made("/sasl", ALL, *WORLD), bob.made("/sasl/own", ALL, "sasl", "bob"), bob.made("/sasl/eve", ALL, "sasl", "eve"),
            bob.made("/sasl/auth", ALL, "auth", ""), bob.made("/sasl/digest", ALL, "digest", "a:b"), bob.made("/sasl/bad", ALL, "sasl", "a/b/c@d@e")]
    for path in ("own", "eve", "auth", "digest"):
        told += [(user, code(lambda: client.get(f"/sasl/{path}"))) for user, client in clients.items()]
        told.append(clients["admin"].acl(f"/sasl/{path}"))
    return told


check("sasl-rights", lambda side: fate(lambda: sasl_rights(side)), "own, another's, auth, the SASL user super, a super user")

# ---- Apache's own client ------------------------------------------------------------------------------


def own_client(side):
    jaas = f"{KEYS}/client.jaas"
    with open(jaas, "w") as file:
        file.write('Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="bob secret"; };\n')
    properties = {"zookeeper.client.secure": "true", "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
                  "zookeeper.ssl.keyStore.location": f"{KEYS}/good.pem", "zookeeper.ssl.trustStore.location": f"{KEYS}/ca.pem",
                  "java.security.auth.login.config": jaas, "zookeeper.fips-mode": "false", "logback.configurationFile":
                  os.path.join(os.environ["LIB"], "conf/logback-off.xml")}
    command = ["java", "-Xmx96m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", *(f"-D{name}={value}" for name, value in properties.items()),
               "-cp", CLASSPATH, "org.apache.zookeeper.ZooKeeperMain", "-server", f"localhost:{side.secure['strict']}"]
    script = "whoami\ncreate /own data auth::cdrwa\ngetAcl /own\nget /own\nquit\n"
    done = subprocess.run(command, input=script, capture_output=True, text=True, timeout=60)
    # Identities have no order.
    # Whether it still prints the events of its own close depends on how fast it ends.
    left_out = ("localhost", "state:Disconnected", "state:Closed")
    lines = set(line for line in done.stdout.splitlines() if line and not any(text in line for text in left_out))
    return sorted(lines), done.returncode


check("apaches-client", own_client)

# ---- Oxkeeper's own programs, with the properties of Apache's client -------------------------------------


def own_programs(side):
    """Its shell and its question for words: by a name of the certificate, and by an address that it lacks: only words are asked there."""
    flags = (f"-Dzookeeper.client.secure=true -Dzookeeper.ssl.keyStore.location={KEYS}/good.pem -Dzookeeper.ssl.trustStore.type=PEM "
             "-Dzookeeper.ssl.enabledProtocols=TLSv1.3,TLSv1.2 "
             f"-Dzookeeper.ssl.trustStore.location={KEYS}/")

    def run(trust, *words):
        done = subprocess.run([os.environ["SERVER_CMD"].split()[0], *words], capture_output=True, text=True, timeout=30,
                              env={**os.environ, "CLIENT_JVMFLAGS": flags + trust})
        return done.stdout.strip().splitlines()[-1:], done.returncode
    need, none = str(side.secure["need"]), str(side.secure["none"])
    shell = ("cli", "-q", "-timeout", "5000", "-server")
    return [run("ca.crt", *shell, f"localhost:{need}", "create", "/by-shell", "x"), run("ca.crt", *shell, f"127.0.0.1:{need}", "get", "/by-shell"),
            run("ca.crt", *shell, f"localhost:{need}", "tree", "/by-shell"), run("other.crt", *shell, f"localhost:{need}", "get", "/by-shell"),
            run("ca.crt", "4lw", "localhost", need, "ruok", "true"), run("other.crt", "4lw", "localhost", need, "ruok", "true"),
            run("ca.crt", "4lw", "localhost", none, "ruok", "true"), run("ca.crt", "4lw", "127.0.0.1", none, "ruok", "true"),
            run("ca.crt", *shell, f"localhost:{none}", "ls", "/zookeeper"), run("ca.crt", *shell, f"127.0.0.1:{none}", "ls", "/zookeeper")]


if not IS_JAVA:
    check("own-programs", own_programs)

# ---- stores that are replaced while the server runs -------------------------------------------------------

CERTIFICATES = {}
for name in os.listdir(KEYS):
    if name.endswith(".crt"):
        with open(f"{KEYS}/{name}") as file:
            CERTIFICATES[ssl.PEM_cert_to_DER_cert(file.read())] = name[:-4]


def shown(port):
    """Which certificate the server shows."""
    def deed():
        with context("good").wrap_socket(socket.create_connection(("127.0.0.1", port), timeout=8)) as connection:
            return CERTIFICATES.get(connection.getpeercert(True), "keytool's")
    return fate(deed)


def replaced(side, setting, stores, port):
    old = Talk(port, context("good")).begin()
    before = shown(port)
    for source, target in stores:
        shutil.copy(f"{KEYS}/{source}", f"{side.folder(setting)}/new")
        os.replace(f"{side.folder(setting)}/new", f"{side.folder(setting)}/{target}")
    end = time.monotonic() + 10
    while shown(port) == before and time.monotonic() < end:
        time.sleep(0.1)
    return shown(port), "served" if fate(old.who) else "", [side.login(setting, identity) for identity in ("good", "stranger")]


check("replaced-jks", lambda side: replaced(side, "need", [("other.crt", "trust.pem"), ("next.jks", "host.jks")], side.secure["need"]))
check("replaced-p12", lambda side: replaced(side, "want", [("host.p12", "host.p12")], side.plain["want"]), "keytool's by openssl's")
check("replaced-pem", lambda side: replaced(side, "none", [("host-aes.pem", "host.pem")], side.secure["none"]),
      "sealed by an older cipher and a newer one")
check("half-a-handshake", lambda side: later[side.name].result())
