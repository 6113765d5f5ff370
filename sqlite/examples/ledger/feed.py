"""feed.py SOCKET AFTER [TIME] prints a member's events after the number AFTER, and then waits for more.

TIME is the time of that event. With it, the ledger reports a rollback that has reused the number.
"""

import json
import os
import sys

from proxy_client import Client  # from Prime's examples/python


def follow(socket: str, after: int, time: str = "") -> None:
    def request() -> bytes:
        return json.dumps({"events": {"after": after, "time": time, "limit": 1000}}).encode()

    if not os.path.exists(socket):
        print(f"{socket} does not exist; waiting for prime proxy to create it", file=sys.stderr)
    for answer in Client([socket]).watch(request):
        page = json.loads(answer.value)
        if "error" in page:
            sys.exit(page["error"])
        for event in page["events"]:
            print("{seq}: {payer} pays {payee} {amount} for {ref}".format(**event), flush=True)
            # To process each event once, store this cursor in the same transaction as the event's effects.
            after, time = event["seq"], event["time"]


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4) or not sys.argv[2].isdecimal():
        sys.exit("usage: feed.py SOCKET AFTER [TIME]")
    follow(sys.argv[1], int(sys.argv[2]), *sys.argv[3:])
