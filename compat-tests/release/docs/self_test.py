"""The checks of the manual must be able to fail."""

import tempfile
import unittest
from pathlib import Path

from expect import matches
from links import broken_links
from pages import Page

STATUS = ["zk1 Zxid: 0x2a Mode: follower", "zk2 Zxid: 0x2a Mode: leader"]

PAGE = """\
## Task

2. Step.

   <!-- keeps running -->
   ```console
   root@zk{1,3}# cat <<'EOF'
   $ not a command
   EOF
   output
   $ true
   ```
"""


class SelfTest(unittest.TestCase):
    def test_any_member_may_lead_at_any_zxid(self) -> None:
        self.assertTrue(matches(STATUS, "zk1 Zxid: 0x7 Mode: leader\nzk2 Zxid: 0x7 Mode: follower\n"))

    def test_a_lagging_member_is_a_difference(self) -> None:
        self.assertFalse(matches(STATUS, "zk1 Zxid: 0x6 Mode: follower\nzk2 Zxid: 0x7 Mode: leader\n"))

    def test_two_leaders_are_a_difference(self) -> None:
        self.assertFalse(matches(STATUS, "zk1 Zxid: 0x7 Mode: leader\nzk2 Zxid: 0x7 Mode: leader\n"))

    def test_only_an_ellipsis_allows_more_output(self) -> None:
        self.assertTrue(matches(["...", "b ... d"], "a\nb c d\n"))
        self.assertFalse(matches(["b ... d"], "a\nb c d\n"))
        self.assertFalse(matches([], "a\n"))

    def test_a_console_block_has_hosts_commands_and_output(self) -> None:
        (block,) = Page.parse(PAGE).blocks
        self.assertEqual((block.section, block.step, block.keeps_running), ("Task", 2, True))
        self.assertEqual(
            [(command.hosts, command.text, command.expected) for command in block.commands()],
            [(["zk1", "zk3"], "cat <<'EOF'\n$ not a command\nEOF", ["output"]), (["zk1"], "true", [])],
        )

    def test_missing_files_and_headings_are_broken_links(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "a.md")
            path.write_text("# The `top` tool\n[a](#the-top-tool) [b](a.md#gone) ![c](c.png) `[d](code)` [e](https://example.com)\n")
            self.assertEqual(broken_links(path), ["line 2: a.md#gone: no such heading", "line 2: c.png: no such file"])
