"""Certificates and passwords change on a running ensemble, and a mistake in them is found before an election."""

import asyncio
import base64
import hashlib
import subprocess

import pytest
from harness.aio import until
from harness.programs import Program, java, under_test

from .reload_test import MODULE
from .scenario import Scenario, configure, replace

NETTY = ["-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty", "-Dzookeeper.fips-mode=false"]

pytestmark = [pytest.mark.oxkeeper, pytest.mark.needs("openssl")]


class Certificates(Scenario):
    def certify(self, name: str, *arguments: str) -> str:
        """Returns the certificate, whose key is in NAME.key."""
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
                        "-keyout", f"{name}.key", "-out", f"{name}.crt", *arguments], cwd=self.directory, check=True, capture_output=True)
        return (self.directory / f"{name}.crt").read_text()

    def issue(self, ca: str, names: str = "IP:127.0.0.1,DNS:localhost", usage: str = "serverAuth,clientAuth") -> str:
        certificate = self.certify("host", "-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", "basicConstraints=CA:FALSE",
                                   "-addext", f"subjectAltName={names}", "-addext", f"extendedKeyUsage={usage}")
        return (self.directory / "host.key").read_text() + certificate

    def install(self, member: int, key: str, trusted: str) -> None:
        for store, text in (("keyStore", key), ("trustStore", trusted)):
            replace(path := self.directory / f"{store}{member}.pem", text)
            configure(self.members[member], {f"ssl.quorum.{store}.location": path})

    async def start_with_tls(self, programs: list[Program] | None = None, watches: str = "false") -> None:
        self.old, self.new = self.certify("old"), self.certify("new")
        self.prepare(programs, {"sslQuorum": "true", "sslQuorumReloadCertFiles": watches})
        for n in self.members:
            self.install(n, self.issue("old"), self.old)
        await self.ensemble.__aenter__()

    async def await_log(self, member: int, text: str) -> None:
        async def has_it() -> bool:
            return text in self.members[member].log.read_text()

        await until(text, has_it, 30)

    async def refuse_mistakes(self) -> None:
        reload = ("reload", "--pid", self.members[1].process.pid)
        check = ("check", "--no-data", self.members[1].config)
        for key, trusted in (
            (self.issue("new"), self.old),
            (self.issue("old"), self.new),
            (self.issue("old", names="DNS:elsewhere.invalid"), self.old),
            (self.issue("old", usage="serverAuth"), self.old),
            (self.issue("new"), self.new),
            (self.issue("new"), self.old + self.new),
        ):
            self.install(1, key, trusted)
            self.assertIn("nothing was changed", await self.run_tool(*reload, code=1))
            self.assertIn("Do not restart", await self.run_tool(*check, code=1))
        await self.ask("status", "--can-stop", 3)

        await self.run_tool(*reload, "--force")
        await asyncio.sleep(0.3)
        await self.ask("status", "--can-stop", 3, code=1)
        await self.ask("status", "--can-stop", 1)

        for _ in range(2):
            self.install(1, self.issue("old"), self.old)
            self.assertNotIn("Do not restart", await self.run_tool(*check, code=None))
            await self.run_tool(*reload)
        await self.ask("status", "--can-stop", 3, "--wait", "--timeout", 5)

    async def test_stores_that_would_break_a_connection_are_refused(self) -> None:
        await self.start_with_tls()
        await self.refuse_mistakes()

    async def test_a_refused_reload_names_the_stores_that_the_client_port_takes(self) -> None:
        store = self.directory / "clients.pem"
        self.certify("old")
        replace(store, self.issue("old"))
        await self.start([under_test()], {"client.portUnification": "true", "ssl.keyStore.location": store,
                                          "ssl.trustStore.location": store})
        reload = ("reload", "--pid", self.members[1].process.pid)

        configure(self.members[1], {"maxCnxns": "many"})
        self.assertIn("nothing was changed", await self.run_tool(*reload, code=1))
        replace(store, self.issue("old"))
        for _ in range(2):
            self.assertIn("without a reload: the TLS stores", await self.run_tool(*reload, code=1))
            await self.await_log(1, "reloaded the key store")

        configure(self.members[1], {"maxCnxns": None})
        self.assertIn("reloaded the TLS stores", await self.run_tool(*reload))
        self.assertIn("nothing has changed", await self.run_tool(*reload))

    @pytest.mark.java
    @pytest.mark.slow(reason="repeats the refused reloads of CI with Java members", minutes=0.5)
    async def test_java_members_are_asked_too(self) -> None:
        await self.start_with_tls([under_test(), java(), java()])
        await self.refuse_mistakes()

    async def test_watched_stores_with_a_new_ca_wait_until_all_members_have_them(self) -> None:
        await self.start_with_tls(watches="true")
        self.install(1, self.issue("new"), self.new)
        await self.await_log(1, "keeping the previous ones")
        self.assertIn("has refused", str((await self.ask("status", "--can-stop", 3))["warnings"]))

        for n in (2, 3):
            self.install(n, self.issue("new"), self.new)
        for n in self.members:
            await self.await_log(n, "reloaded the key store")

        await self.members[3].stop()
        self.members[3].start()
        await self.ensemble.settle()

    def write_logins(self, password: str) -> None:
        replace(self.directory / "jaas.conf", f'Server {{ {MODULE} user_admin="admin" user_app="{password}"; }};')

    def client_flags(self, user: str, password: str) -> str:
        jaas = self.directory / f"{user}-{password}.conf"
        replace(jaas, f'Client {{ {MODULE} username="{user}" password="{password}"; }};')
        return (f"-Djava.security.auth.login.config={jaas} -Dzookeeper.client.secure=true "
                f"-Dzookeeper.ssl.keyStore.location={self.directory}/host.pem -Dzookeeper.ssl.trustStore.location={self.directory}/ca.pem")

    async def start_secured(self) -> None:
        digest = base64.b64encode(hashlib.sha1(b"super:secret").digest()).decode()
        switches = ("sslQuorum", "sslQuorumReloadCertFiles", "admin.forceHttps", "admin.needClientAuth", "admin.requireAdministrator",
                    "sessionRequireClientSASLAuth", "statusReport.enabled")
        settings = dict.fromkeys(switches, "true") | {
            "authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            "DigestAuthenticationProvider.superDigest": f"super:{digest}",
            "session.secretFile": f"{self.directory}/session.secret",
            "fips-mode": "false",
        }
        for prefix in "ssl", "ssl.quorum":
            settings[f"{prefix}.keyStore.location"] = f"{self.directory}/host.pem"
            settings[f"{prefix}.trustStore.location"] = f"{self.directory}/ca.pem"
        replace(self.directory / "session.secret", "0123456789abcdef" * 4)
        self.prepare([Program(under_test().command, (f"-Djava.security.auth.login.config={self.directory}/jaas.conf",))] * 3, settings)
        self.environment.update(CLIENT_JVMFLAGS=self.client_flags("admin", "admin"), OXKEEPER_AUTH="digest:super:secret")

        for member in self.members.values():
            configure(member, {"clientPort": None, "clientPortAddress": None, "maxClientCnxns": 10,
                               "secureClientPortAddress": member.address[0], "secureClientPort": member.address[1]})
            member.start()
        await self.ask("status", "--wait", "--timeout", 60)
        await self.run_tool("cli", "-q", "setAcl", "/", "sasl:admin:cdrwa,sasl:app:cr")

    @pytest.mark.java("curator")
    @pytest.mark.slow(reason="keeps many Curator sessions busy through the changes, which CI tests one by one", minutes=1)
    async def test_a_secured_ensemble_gets_a_new_limit_password_and_ca_under_curator(self) -> None:
        old, new = self.certify("old"), self.certify("new")
        replace(self.directory / "ca.pem", old)
        replace(self.directory / "host.pem", self.issue("old"))
        self.write_logins("first")
        await self.start_secured()
        top = await self.run_tool("top", "--once", "--interval", 0.1, "localhost", OXKEEPER_SERVER=self.ensemble.connect_string(1))
        self.assertEqual(top.count("oxkeeper top"), 3, top)

        counts = await self.crowd([*NETTY, *self.client_flags("app", "first").split()], "locks", *self.ensemble.connect_string().split(","))
        await asyncio.sleep(2)
        before = await counts()
        epoch = (await self.ask("status"))["members"][0]["zxid"][:-8]

        self.write_logins("second")
        digest = base64.b64encode(hashlib.sha1(b"super:other").digest()).decode()
        reports = await self.reload({"maxClientCnxns": 500, "DigestAuthenticationProvider.superDigest": f"super:{digest}"})
        self.assertEqual([(len(one["changed"]), one["reloaded"]) for one in reports], [(2, ["the JAAS section Server"])] * 3)
        self.assertNotIn(digest, str(reports) + self.members[1].log.read_text())
        for command in (("session",), ("session", "block", "sasl:app"), ("reload", "--all"), ("rebalance",)):
            self.assertIn("Not authorized", str(await self.ask(*command, code=1)))
        self.environment["OXKEEPER_AUTH"] = "digest:super:other"

        for name, text in (("ca.pem", old + new), ("host.pem", self.issue("new")), ("ca.pem", new)):
            replace(self.directory / name, text)
            await self.reload({})
            await self.ask("status", "--can-stop", 1)

        for password, code in (("first", 1), ("second", 0)):
            await self.run_tool("cli", "-q", "ls", "/", code=code, CLIENT_JVMFLAGS=self.client_flags("app", password), OXKEEPER_AUTH="")
        self.assertEqual(sum("sasl:app" in one["identities"] for one in (await self.ask("session"))["sessions"]), 3)

        after = await counts()
        print(after)
        self.assertGreater(after.pop("locked"), before["locked"])
        self.assertEqual(after, {"disconnected": 0, "expired": 0, "failed": 0})
        self.assertEqual((await self.ask("status"))["members"][0]["zxid"][:-8], epoch)

        await self.ask("move-leader")
        await self.ask("session", "block", "sasl:app")
        await self.run_tool("cli", "-q", "ls", "/", code=1, CLIENT_JVMFLAGS=self.client_flags("app", "second"), OXKEEPER_AUTH="")
