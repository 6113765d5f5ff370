"""feed.py SOCKET AFTER prints a member's events after the number AFTER, and then waits for more."""

import json
import sys

from proxy_client import Client  # from Prime's examples/python


def follow(socket: str, cursor: int) -> None:
    def request() -> bytes:
        return json.dumps({"events": {"after": cursor, "limit": 1000}}).encode()

    for answer in Client([socket]).watch(request):
        page = json.loads(answer.value)
        if "error" in page:
            sys.exit(page["error"])
        for event in page["events"]:
            print("{seq}: {payer} pays {payee} {amount} for {ref}".format(**event), flush=True)
        cursor = page["next"]  # to process each event once, store this in the same transaction as the events' effects


if __name__ == "__main__":
    if len(sys.argv) != 3 or not sys.argv[2].isdecimal():
        sys.exit("usage: feed.py SOCKET AFTER")
    follow(sys.argv[1], int(sys.argv[2]))
