"""Follows a page on the hosts of a lab, as its reader would: types each command and checks what it prints."""

import re
import time
from collections.abc import Callable, Container, Mapping

from expect import matches
from lab import REPOSITORY, Lab, Result
from pages import DEFAULT_HOST, SHELL_LANGUAGES, Block, Command, Page

WAIT_SECONDS_MAX = 40
# A reader repeats these while a server starts or an election runs. All other commands get one attempt.
REPEATABLE = re.compile(r"oxkeeper 4lw|oxkeeper status \|\||journalctl|oxkeeper cli (--super )?(-q )?(-server \S+ )?(sync|get|ls|config)\b")

INSTALL = "docs/start/install.md"
PACKAGE = "Debian package and RPM"
WITHOUT_PACKAGE = "Without a package"
# The package gets the program under test, without its debug symbols, instead of an optimized build.
RELEASE = "objcopy --strip-debug /opt/oxkeeper /tmp/oxkeeper && RELEASE_BINARY=/tmp/oxkeeper RELEASE_PROFILE=dev RELEASE_GLIBC=system scripts/release"


class Failure(Exception):
    """A procedure cannot go on."""


class Reader:
    app_acl = "sasl:app:cdrwa"
    """The ACL of the application's znodes. In a secured ensemble, only the super user passes it on a member's host."""
    has_bundles = False
    """Whether the procedures deploy with `oxkeeper setup`, or without it."""

    def __init__(self, lab: Lab, installation: str | None = None) -> None:
        self.lab = lab
        self._installation = installation
        """The section of the Install page for a lab with bare hosts."""
        self.followed: set[tuple[str, int]] = set()
        """Page and line of each block that was run."""
        self.commands = 0
        """How many printed commands were run, on all hosts together."""
        self.differences: list[str] = []
        """Commands that succeeded, but printed something else than their page shows."""
        self.replacements: dict[str, str] = {}
        """What this reader's set-up changes in every command and its output."""

    def install(self, host: str) -> None:
        """Installs Oxkeeper on a bare host. That must not start the service."""
        if self._installation is None:
            return

        if self._installation == PACKAGE and self.lab.run(host, "test -e target/dist").code != 0:
            self.follow(INSTALL, PACKAGE, steps=[1], on=host, values={"scripts/release": RELEASE})
        self.follow(INSTALL, self._installation, steps=[2], on=host)
        self.shell(host, "test ! -e /run/oxkeeper.pid")

    def secure(self, host: str) -> None:
        """Runs when a host has its zoo.cfg, before the first start. The default set-up has no further steps."""

    def finish_deployment(self) -> None:
        """Runs when new servers serve for the first time. The default set-up has no further steps."""

    def _adapt(self, text: str) -> str:
        for printed, own in self.replacements.items():
            text = text.replace(printed, own)
        return text

    def follow(
        self,
        page: str,
        section: str | None = None,
        steps: Container[int | None] | None = None,
        on: str = DEFAULT_HOST,
        values: Mapping[str, str] | None = None,
        aliases: Mapping[str, str] | None = None,
        only: str | None = None,
    ) -> None:
        """Runs the shell blocks of a section, or of some of its numbered steps. The default is the section below the page's title.

        `on` takes the place of zk1 in the prompts, for steps that are repeated on each member. `values` replaces example
        values that the page tells the reader to replace, such as a zxid from earlier output. `aliases` renames other
        hosts in the prompts, and `only` takes the place of every prompt.
        """
        blocks = [block for block in _blocks(page, section) if block.language in SHELL_LANGUAGES and not block.not_run]
        blocks = [block for block in blocks if steps is None or block.step in steps]
        if not blocks:
            raise Failure(f"{page}: no commands in section {section!r}, steps {steps}")
        for block in blocks:
            self.followed.add((page, block.line))
            for command in block.commands():
                for example, value in (values or {}).items():
                    command.text = command.text.replace(example, value)
                    command.expected = command.expected and [line.replace(example, value) for line in command.expected]
                command.text = self._adapt(command.text)
                command.expected = command.expected and [self._adapt(line) for line in command.expected]
                hosts = [on] if command.hosts == [DEFAULT_HOST] else [(aliases or {}).get(host, host) for host in command.hosts]
                for host in [only] if only else hosts:
                    self.commands += 1
                    self._type(page, host, command, block.keeps_running)

    def file(self, page: str, section: str) -> str:
        """The configuration file that a section shows."""
        (block,) = [block for block in _blocks(page, section) if block.language == "ini"]
        return "".join(f"{line}\n" for line in block.lines)

    def shell(self, host: str, command: str) -> str:
        """Runs a command of the test itself, which must succeed."""
        result = self.lab.run(host, f"set -e\n{self._adapt(command)}")
        if result.code != 0:
            raise Failure(f"{host}: {command}\nexit code {result.code}:\n{result.output}")
        return result.output.strip()

    def wait_for(self, host: str, command: str, text: str) -> None:
        """Repeats a command of the test itself until its output has the text."""
        result = _repeat(lambda: self.lab.run(host, self._adapt(command)), lambda result: text in result.output)
        if text not in result.output:
            raise Failure(f"{host}: {command}\nexpected {text!r} in:\n{result.output}")

    def _type(self, page: str, host: str, command: Command, keeps_running: bool) -> None:
        def is_right(result: Result) -> bool:
            return result.code == 0 and (command.expected is None or matches(command.expected, result.output))

        if keeps_running:
            output = self.lab.start(host, command.text)
            result = _repeat(lambda: Result(0, output.read_text()), lambda result: bool(result.output) and is_right(result))
        elif REPEATABLE.search(command.text):
            result = _repeat(lambda: self.lab.run(host, command.text), is_right)
        else:
            result = self.lab.run(host, command.text)
        if is_right(result):
            return
        shown = "".join(f"{line}\n" for line in command.expected or [])
        report = f"{page}:{command.line}: on {host}: {command.text}\n--- the page shows\n{shown}--- exit code {result.code}, output\n{result.output}"
        if result.code != 0:
            raise Failure(report)
        self.differences.append(report)


class PlainReader(Reader):
    """Has an ensemble without TLS and SASL, and omits what the pages say to omit there."""

    app_acl = "world:anyone:cdrwa"

    def __init__(self, lab: Lab, installation: str | None = None) -> None:
        super().__init__(lab, installation)
        self.replacements = {"cli --super": "cli"}


def _blocks(page: str, section: str | None) -> list[Block]:
    parsed = Page.read(REPOSITORY / page)
    return [block for block in parsed.blocks if block.section == (section or parsed.title)]


def _repeat(attempt: Callable[[], Result], is_right: Callable[[Result], bool]) -> Result:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not is_right(result := attempt()) and time.monotonic() < deadline:
        time.sleep(0.2)
    return result
