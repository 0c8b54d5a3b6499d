"""Usage: elections.py idle|busy ADDRESS...

Runs a client at each server. For each line of input, waits until all can write, and prints how often each was suspended
since the last line.
"""
import logging
import sys
import threading

from kazoo.client import KazooClient, KazooState
from kazoo.retry import KazooRetry


def forever() -> KazooRetry:
    return KazooRetry(max_tries=-1, delay=0.05, backoff=1)


class Client:
    def __init__(self, address: str) -> None:
        self.states: list[str] = []
        self.kazoo = KazooClient(address, timeout=30, connection_retry=forever())
        self.kazoo.add_listener(self.states.append)
        self.kazoo.start(60)

    def write_burst(self) -> None:
        results = [self.kazoo.set_async("/", b"") for _ in range(8)] + [self.kazoo.sync_async("/")]
        for result in results:
            result.get()

    def keep_writing(self) -> None:
        while True:
            forever()(self.write_burst)

    def take_suspensions(self) -> int:
        forever()(self.write_burst)
        count = sum(state != KazooState.CONNECTED for state in self.states)
        self.states.clear()
        return count


logging.disable(logging.WARNING)
clients = [Client(address) for address in sys.argv[2:]]
if sys.argv[1] == "busy":
    for client in clients:
        threading.Thread(target=client.keep_writing, daemon=True).start()
for _ in sys.stdin:
    print(*(client.take_suspensions() for client in clients))
