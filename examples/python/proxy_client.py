#!/usr/bin/env python3
"""A client of prime proxy. It uses only the standard library; see docs/develop/other-languages.md.

    proxy_client.py submit|query|watch SOCKET...

sends each line of its standard input, and prints the result or the error. watch keeps printing the answer to the
first line whenever that changes.
"""

from __future__ import annotations

import http.client
import json
import os
import re
import socket
import stat
import sys
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

TEMPORARY = (429, 503, 504)
WATCH_INTERVAL = 0.05  # seconds between unchanged answers; in a busy cluster, unrelated updates end every wait


class PrimeError(Exception):
    """A failed request. executed is "yes", "no" or "unknown"; after "unknown", submit again with ticket."""

    def __init__(self, code: str, executed: str, message: str, ticket: str = "") -> None:
        super().__init__(f"{code} (executed: {executed}): {message}")
        self.code, self.executed, self.ticket = code, executed, ticket


class Answer(NamedTuple):
    """The body of a response, and its position in the cluster's history. A ticket has the position 0, 0."""

    value: bytes
    epoch: int
    ordinal: int


class Client:
    """Uses the Unix sockets of one or more proxies that have the same key. Threads can share it."""

    def __init__(self, sockets: list[str], timeout: float = 300) -> None:
        self.sockets, self.timeout = sockets, timeout

    def ticket(self, payload: bytes) -> str:
        """Returns a ticket. A caller that must survive its own crash stores it with the payload, before submit."""
        return self._repeat("POST", "/v1/tickets", payload).value.decode()

    def submit(self, payload: bytes, ticket: str = "") -> bytes:
        """Executes an update once, and returns its result."""
        return self._submit(payload, ticket)

    def submit_receipt(self, payload: bytes, ticket: str = "", *, with_payload: bool = False) -> bytes:
        """Executes an update once, and returns its receipt for prime verify. The proxy needs --receipts."""
        return self._submit(payload, ticket, receipt_parameters(with_payload))

    def query(self, payload: bytes) -> bytes:
        """Returns a linearizable answer."""
        return self.read(payload).value

    def query_receipt(self, payload: bytes, *, with_payload: bool = False) -> bytes:
        """Returns a receipt that proves the answer to a query. The proxy needs --receipts."""
        return self._repeat("POST", "/v1/queries" + receipt_parameters(with_payload), payload).value

    def read(self, payload: bytes, after: int | None = None) -> Answer:
        """Returns a linearizable answer and its ordinal. With after, it first waits up to 20 s for a later ordinal."""
        return self._repeat("POST", "/v1/queries" + ("" if after is None else f"?after={after:d}"), payload)

    def watch(self, payload: bytes | Callable[[], bytes]) -> Iterator[Answer]:
        """Yields the answer to a query, and then each one that differs. One answer can cover several updates.

        To get every event, pass a function that puts a cursor into the payload. It is called before each request. A
        changed payload is sent at once, because its next page may already exist.
        """
        asked, last = b"", None
        while True:
            query, begun = payload() if callable(payload) else payload, time.monotonic()
            after = last.ordinal if last and query == asked else None
            answer = self.read(query, after)
            unchanged = last is not None and answer.value == last.value
            asked, last = bytes(query), answer
            if after is None or not unchanged:
                yield answer
            if unchanged:
                time.sleep(max(0, begun + WATCH_INTERVAL - time.monotonic()))

    def _submit(self, payload: bytes, ticket: str, parameters: str = "") -> bytes:
        ticket = ticket or self.ticket(payload)
        return self._repeat("PUT", f"/v1/updates/{ticket}{parameters}", payload, ticket).value

    def _repeat(self, method: str, path: str, payload: bytes, ticket: str = "") -> Answer:
        """Tries the proxies in turn, until one gives a final response or the timeout has passed."""
        if not isinstance(payload, (bytes, bytearray, memoryview)):
            raise TypeError("the payload must be bytes; encode a str first")
        if not re.fullmatch(r"[\w-]*", ticket, re.ASCII):
            raise ValueError(f"malformed ticket: {ticket!r}")
        deadline = time.monotonic() + self.timeout
        while True:
            for address in self.sockets:
                try:
                    status, answer = exchange(address, method, path, payload)
                except UnsafeSocket as cause:
                    raise PrimeError("unsafe-socket", "unknown" if ticket else "no", str(cause), ticket) from None
                except (OSError, http.client.HTTPException) as cause:
                    error = PrimeError("no-response", "unknown" if ticket else "no", f"{address}: {cause}", ticket)
                    continue
                if status == 200:
                    self.sockets = [address] + [other for other in self.sockets if other != address]
                    return answer
                fields = json.loads(answer.value)
                error = PrimeError(fields["error"], fields["executed"], fields["message"], ticket)
                if status not in TEMPORARY:
                    raise error
            if time.monotonic() > deadline:
                raise error
            time.sleep(0.2)


def receipt_parameters(with_payload: bool) -> str:
    return "?receipt=true&with_payload=true" if with_payload else "?receipt=true"


class UnsafeSocket(Exception):
    """Another user may control a socket."""


def check_path(path: str) -> None:
    """Raises UnsafeSocket if another user could replace the socket, or a directory or link on the way to it."""
    user = os.geteuid()
    owner = os.stat(os.path.dirname(path) or ".").st_uid
    if os.stat(path).st_uid not in (0, user or owner):
        raise UnsafeSocket(f"another user serves {path}; remove it, or run as that user")
    at, names = "/", (path if os.path.isabs(path) else os.path.join(os.getcwd(), path)).split("/")
    while names:
        step = os.path.normpath(os.path.join(at, names.pop(0)))
        above, entry = os.lstat(at), os.lstat(step)
        volume = above.st_uid == 0 and os.path.ismount(at)  # Kubernetes gives volumes mode 0777
        exposed = above.st_mode & (stat.S_IWOTH | stat.S_ISVTX) == stat.S_IWOTH and not volume
        if exposed or entry.st_uid not in (0, os.stat("/").st_uid, user, owner):
            raise UnsafeSocket(f"another user could replace {step}, and thus the socket {path}; use a directory "
                               "whose ancestors only you and root can change")
        if stat.S_ISLNK(entry.st_mode):
            target = os.readlink(step)
            at, names = "/" if os.path.isabs(target) else at, target.split("/") + names
        else:
            at = step


def exchange(address: str, method: str, path: str, payload: bytes) -> tuple[int, Answer]:
    """Sends one request, and returns the status and the content of the response."""
    check_path(address)
    with socket.socket(socket.AF_UNIX) as unix:
        unix.settimeout(60 if "?after=" in path else 40)  # a working proxy responds 10 seconds earlier
        unix.connect(address)
        connection = http.client.HTTPConnection("localhost")
        connection.sock = unix
        try:
            connection.request(method, path, payload)
        except BrokenPipeError:
            pass  # the proxy may have refused the request before it read the body
        with connection.getresponse() as response:
            body = response.read()
            if response.status >= 500 and b'"executed":' not in body:
                raise ConnectionError(f"status {response.status} from a load balancer or another intermediary")
            epoch, ordinal = (int(response.headers.get(name, 0)) for name in ("Prime-Epoch", "Prime-Ordinal"))
            return response.status, Answer(body, epoch, ordinal)


def main() -> int:
    if len(sys.argv) < 3 or sys.argv[1] not in ("submit", "query", "watch"):
        sys.exit("usage: proxy_client.py submit|query|watch SOCKET... < PAYLOADS")
    if not any(map(os.path.exists, sys.argv[2:])):
        print(f"waiting for a proxy at {sys.argv[2]}", file=sys.stderr)
    client, exit_code = Client(sys.argv[2:]), 0
    send = client.submit if sys.argv[1] == "submit" else client.query
    for line in sys.stdin.buffer:
        payload = line.rstrip(b"\r\n")
        try:
            if sys.argv[1] == "watch":
                for answer in client.watch(payload):
                    print(answer.value.decode(errors="replace"), flush=True)
            else:
                print(send(payload).decode(errors="replace"), flush=True)
        except PrimeError as error:
            print(error, error.ticket, file=sys.stderr, flush=True)
            exit_code = 1
        if sys.argv[1] == "watch":
            break
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
