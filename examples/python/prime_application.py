#!/usr/bin/env python3
"""An application of a Prime replica in a process of its own: accounts in memory. Python's standard library only.

An update is a line of JSON, {"to": "alice", "amount": 5}; its result is the new balance. {"of": "alice"} only
reads the balance, and so may be a query, too (proxy_client.py query). Set kind = "socket" in [app] of the replica's
node.toml, start the replica, and attach this program to it:

    ./prime_application.py demo/r1/app.sock
    prime submit --dir demo --key demo/client.key --json '{"to": "alice", "amount": 5}'

It keeps nothing on disk, and may be killed and started again at any time: the replica then gives it the newest snapshot
that it has made, and the records after that. docs/spec/application-socket.md describes everything that is said here.
"""

import json
import os
import socket
import stat
import struct
import sys
import time

VERSION = 2
ATTACH, RESULTS, DATA, RESTORED = range(1, 5)
WELCOME, RECORDS, REFUSED, SNAPSHOT, MORE, ENOUGH, RESTORE, RESTORE_DATA = range(65, 73)
ANSWER, QUERY = 7, 77
POSITION = struct.Struct("<QI")         # ordinal, index
RECORD = struct.Struct("<IQIIB32sQqI")  # epoch, position, total, origin, client, number, time, length of the payload
PIECE = 1 << 20                         # bytes of a snapshot, or of results, that are sent at once
TOO_LARGE = (1 << 20) + 1               # bytes of a result or answer that the replica discards; more need not be sent
LONGEST = 500                           # bytes of an update: Python fails at numbers and nesting that are far larger
NEW = b"\1" + POSITION.pack(0, 0)       # the application has no record yet
SNAPSHOTS = b"\1"                       # the replicas keep and transfer its state
NO_VERSIONS = bytes(4)                  # it has no application versions
QUERIES = b"\1"                         # it answers them


class Accounts:
    """The state. Equal records must lead to equal results and equal snapshots at every replica."""

    def __init__(self):
        self.balances = {}

    def query(self, payload):
        """Returns the answer, or None if the payload is not a query. It changes nothing."""
        try:
            name = json.loads(payload if len(payload) <= LONGEST else b"")["of"]
        except (ValueError, KeyError, TypeError):
            return None
        return str(self.balances.get(name, 0)).encode() if isinstance(name, str) else None

    def apply(self, payload):
        """Executes an update, and returns its result."""
        answer = self.query(payload)
        if answer is not None:
            return answer  # a query that was ordered has the same result
        try:
            update = json.loads(payload if len(payload) <= LONGEST else b"")
            to, amount = update["to"], update["amount"]
            if not isinstance(to, str) or type(amount) is not int:
                raise TypeError  # conversions would differ between versions of Python
            to.encode()  # rejects surrogates, which a JSON snapshot would join into another name
        except (ValueError, KeyError, TypeError):
            return b"not an update of this application"  # never fail: every replica gets it
        self.balances[to] = self.balances.get(to, 0) + amount
        return str(self.balances[to]).encode()

    def snapshot(self):
        return json.dumps(self.balances, sort_keys=True).encode()

    def restore(self, snapshot):
        self.balances = json.loads(snapshot)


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


def resolve(path: str) -> str:
    """Follows a link to the socket, but only into a directory where no other user can have created one."""
    if not os.path.islink(path):
        return path
    owner = os.stat(os.path.dirname(path) or ".").st_uid
    target = os.path.join(os.path.dirname(path), os.readlink(path))
    directory = os.path.dirname(target) or "."
    info = os.lstat(directory)
    if info.st_mode & ~0o7000 != stat.S_IFDIR | 0o700 or info.st_uid not in (owner, os.geteuid(), 0):
        raise PermissionError(f"cannot follow {path}: {directory} must be a directory with mode 0700 that belongs to "
                              f"user {owner}; remove it, and restart the replica")
    return resolve(target)


def connect(path: str) -> socket.socket:
    """Waits until the replica listens."""
    while True:
        connection = socket.socket(socket.AF_UNIX)
        try:
            target = resolve(path)
            check_path(path)
            connection.connect(target)
            return connection
        except (FileNotFoundError, ConnectionRefusedError):
            connection.close()
            print(f"waiting for the replica at {path}", file=sys.stderr)
            time.sleep(1)


class Replica:
    """The connection to the replica."""

    def __init__(self, path):
        self.socket = connect(path)
        self.file = self.socket.makefile("rb")

    def send(self, kind, body):
        self.socket.sendall(struct.pack("<IB", 1 + len(body), kind) + body)

    def receive(self):
        """Returns the kind and the body of the next frame."""
        head = self.file.read(5)
        if len(head) < 5:
            raise ConnectionError("the replica has closed the connection")
        length, kind = struct.unpack("<IB", head)
        body = self.file.read(length - 1)
        if len(body) < length - 1:
            raise ConnectionError("the replica has closed the connection")
        return kind, body


def deliver(accounts, body):
    """Applies a frame of records and yields frames of results, so that large results do not pile up in memory."""
    count, at, first, results = struct.unpack_from("<I", body)[0], 4, None, []
    size = 0
    for left in reversed(range(count)):
        _, ordinal, index, _, origin, client, _, _, length = RECORD.unpack_from(body, at)
        at += RECORD.size
        payload = body[at:at + length]
        at += length
        first = first or POSITION.pack(ordinal, index)
        is_update = origin != 0 and client != bytes(32)
        result = accounts.apply(payload)[:TOO_LARGE] if is_update else b""
        results.append(struct.pack("<I", len(result)) + result)
        size += len(result)
        if size >= PIECE or left == 0:
            yield first + struct.pack("<I", len(results)) + b"".join(results)
            first, results, size = None, [], 0


def serve(path):
    """Serves the replica until the connection ends."""
    accounts, snapshot, at, parts = Accounts(), b"", b"", []
    replica = Replica(path)
    any_cluster = bytes(32)
    epoch = struct.pack("<I", 0)  # an application that stores its state reports the epoch of its last record
    greeting = b"prime-app" + struct.pack("<H", VERSION)
    replica.send(ATTACH, greeting + any_cluster + epoch + NEW + SNAPSHOTS + NO_VERSIONS + QUERIES)
    while True:
        kind, body = replica.receive()
        if kind == RECORDS:
            for results in deliver(accounts, body):
                replica.send(RESULTS, results)
        elif kind == QUERY:
            answer = accounts.query(body)
            replica.send(ANSWER, b"\1" if answer is None else b"\0" + answer[:TOO_LARGE])
        elif kind == SNAPSHOT:
            snapshot = memoryview(accounts.snapshot())  # so that slicing copies nothing
        elif kind == MORE:
            piece, snapshot = snapshot[:PIECE], snapshot[PIECE:]
            replica.send(DATA, (b"\0" if snapshot else b"\1") + piece)
        elif kind == ENOUGH:
            snapshot = b""
        elif kind == RESTORE:
            at, parts = body, []
        elif kind == RESTORE_DATA:
            parts.append(body[1:])
            if body[0] == 1:  # the last one
                accounts.restore(b"".join(parts))
                replica.send(RESTORED, b"\0" + at)
        elif kind == REFUSED:
            raise ConnectionError(body[13:].decode())


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: prime_application.py SOCKET")
    try:
        serve(sys.argv[1])
    except (OSError, KeyboardInterrupt) as why:
        sys.exit(f"prime_application.py: {why}")
