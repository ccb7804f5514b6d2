"""Follows the procedures on the secured example of the security page, with the replacements that the page lists."""

from __future__ import annotations

import re

from lab import REPOSITORY, Lab
from reader import Failure, Reader

PAGE = "docs/security.md"
SECTION = "A secured ensemble"


class SecuredReader(Reader):
    def __init__(self, lab: Lab) -> None:
        super().__init__(lab)
        section = (REPOSITORY / PAGE).read_text(encoding="utf-8").split(f"## {SECTION}\n")[1].split("\n## ")[0]
        self.replacements = dict(re.findall(r"(?m)^\| `(.+)` \| `(.+)` \|$", section))
        self.replacements["clientPort=2181\n"] = self.file(PAGE, SECTION)
        self._has_certificates = False
        lab.after_boot = self._install

    def _install(self, host: str) -> None:
        if not self._has_certificates:
            self._has_certificates = True
            self.follow(PAGE, SECTION, steps=[1], on=host)
        self.follow(PAGE, SECTION, steps=[2], on=host, values={"zk1.pem": f"{host}.pem"})
        self.shell(host, "sed -n s/^JVMFLAGS=/JAVA_TOOL_OPTIONS=/p /etc/default/oxkeeper >/etc/default/zookeeper")

    def finish_deployment(self) -> None:
        """Sets the root's ACL, and checks that the example keeps out what it says."""
        self.follow(PAGE, SECTION, steps=[4])
        for command, refusal in [
            ("oxkeeper 4lw localhost 2181 ruok", "refused"),
            ("CLIENT_JVMFLAGS+=' -Dzookeeper.sasl.client=false' oxkeeper cli -q ls /", "auth"),
            ("curl -fsS -H 'Authorization: digest no:body' -o snapshot https://localhost:8080/commands/snapshot", "403"),
        ]:
            result = self.lab.run("zk1", command)
            if result.code == 0 or refusal not in result.output.lower():
                raise Failure(f"{command}\nexpected a refusal with {refusal!r}, exit code {result.code}:\n{result.output}")
