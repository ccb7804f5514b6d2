"""Calls to a member's admin server."""

import contextlib
import http.client


def move_leader(address: tuple[str, int], successor: int, body: str | None = None) -> int:
    """Returns the HTTP status. Any identity will do while the root's ACL is open."""
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=60)) as connection:
        connection.request("POST", f"/commands/move_leader?id={successor}", body, headers={"Authorization": "digest test:test"})
        return connection.getresponse().status
