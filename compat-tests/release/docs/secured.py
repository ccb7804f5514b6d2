"""Follows the procedures on a secured ensemble: the example of the security page, or one that `oxkeeper setup` has written."""

from lab import Lab
from reader import Reader

PAGE = "docs/reference/security.md"
SET_UP = "Set up TLS and SASL"
SECRETS = "/mnt/backup/secrets"
OVER_HTTPS = {"http://localhost:8080": "--cert /etc/zookeeper/host.pem --cacert /etc/zookeeper/members-ca.pem https://localhost:8080"}


class BundleReader(Reader):
    has_bundles = True

    def __init__(self, lab: Lab, installation: str | None = None) -> None:
        super().__init__(lab, installation)
        self.replacements = OVER_HTTPS


class SecuredReader(Reader):
    def __init__(self, lab: Lab, installation: str | None = None) -> None:
        super().__init__(lab, installation)
        self.replacements = OVER_HTTPS

    def secure(self, host: str) -> None:
        def lacks(command: str) -> bool:
            return self.lab.run(host, command).code != 0

        if lacks(f"test -d {SECRETS}"):
            self.follow(PAGE, SET_UP, steps=[1, 2])
        if lacks(f"test -f {SECRETS}/{host}.pem"):
            self.follow(PAGE, SET_UP, steps=[2], values={"zk1 zk2 zk3": host})
        if lacks("test -f /etc/zookeeper/host.pem"):
            self.follow(PAGE, SET_UP, steps=[3], only=host)
            self.shell(host, "sed -n s/^JVMFLAGS=/JAVA_TOOL_OPTIONS=/p /etc/default/oxkeeper >/etc/default/zookeeper")
        if lacks("grep -q ^sslQuorum= /etc/zookeeper/zoo.cfg"):
            self.follow(PAGE, SET_UP, steps=[4], only=host)

    def finish_deployment(self) -> None:
        self.follow(PAGE, "Protect the root", steps=[1])
