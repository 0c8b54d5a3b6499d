"""Usage: writers.py etcd3|kazoo WRITERS MEMBER...

The commands are described in ../elections.rs. Each writer stays with one member, and checks that every write raises the version
of its key by exactly one.
"""

import itertools
import random
import sys
import threading
import time
from urllib.parse import urlparse

problems = []
excused = None


class Etcd3:
    def __init__(self, member, name, _report):
        import etcd3

        address = urlparse(member)
        options = [
            ("grpc.use_local_subchannel_pool", 1),
            ("grpc.initial_reconnect_backoff_ms", 100),
            ("grpc.max_reconnect_backoff_ms", 100),
        ]
        self.client = etcd3.client(host=address.hostname, port=address.port, timeout=30, grpc_options=options)
        self.key = name
        self.writes = [self.put, self.transaction, self.put_with_lease]

    def put(self, lease=None):
        return self.client.put(self.key, "x", lease=lease, prev_kv=True).prev_kv.version + 1

    def transaction(self):
        operations = self.client.transactions
        _, responses = self.client.transaction([], [operations.put(self.key, "x"), operations.get(self.key)], [])
        return responses[1][0][1].version

    def put_with_lease(self):
        # A second grant or revocation of the same id would fail.
        lease = self.client.lease(60, lease_id=random.getrandbits(62))
        if not self.client.put_if_not_exists(self.key + "/lock", "x", lease=lease):
            raise RuntimeError("the lock is taken")
        lease.refresh()
        lease.revoke()
        self.put()
        return self.client.get(self.key)[1].version

    def reset(self):
        self.client.delete(self.key + "/lock")


class Kazoo:
    def __init__(self, member, name, report):
        from kazoo.client import KazooClient
        from kazoo.retry import KazooRetry

        self.client = KazooClient(member, timeout=30, connection_retry=KazooRetry(max_tries=-1, max_delay=0.2))
        self.client.add_listener(lambda state: report(state) if state != "CONNECTED" else None)
        self.client.start(60)
        self.key = self.client.create("/" + name)
        self.writes = [self.set, self.multi, self.sequential, self.pipeline]

    def set(self):
        return self.client.set(self.key, b"x").version

    def multi(self):
        transaction = self.client.transaction()
        transaction.check(self.key, -1)
        transaction.set_data(self.key, b"x")
        return transaction.commit()[1].version

    def sequential(self):
        self.client.delete(self.client.create(self.key + "/", ephemeral=True, sequence=True))
        stat = self.client.set(self.key, b"x")
        if stat.numChildren:
            raise RuntimeError("a sequential node was created twice")
        return stat.version

    def pipeline(self):
        """The deletion fails unless it follows the creation, and the read must see neither more nor less."""
        child = self.key + "/child"
        results = [self.client.create_async(child), self.client.get_async(child), self.client.delete_async(child)]
        results.append(self.client.set_async(self.key, b"x"))
        return [result.get(30) for result in results][-1].version

    def reset(self):
        for child in self.client.get_children(self.key):
            self.client.delete(f"{self.key}/{child}")


class Writer(threading.Thread):
    def __init__(self, library, number, members):
        super().__init__(name=f"{library.__name__}-{number}", daemon=True)
        self.member = number % len(members)
        self.client = library(members[self.member], self.name, self.report)
        self.succeeded_since = 0

    def report(self, problem):
        if self.member != excused:
            problems.append(f"{self.name} at member {self.member}: {problem!r}")

    def run(self):
        version = None
        for write in itertools.cycle(self.client.writes):
            time.sleep(random.uniform(0, 0.4))
            started = time.monotonic()
            try:
                if version is None:
                    self.client.reset()
                previous, version = version, write()
                if previous is not None and version != previous + 1:
                    problems.append(f"{self.name}: {write.__name__} moved the version from {previous} to {version}")
                self.succeeded_since = started
            except Exception as error:  # noqa: BLE001 - every error of the library is a result
                version = None
                self.report(error)


library = {"etcd3": Etcd3, "kazoo": Kazoo}[sys.argv[1]]
writers = [Writer(library, number, sys.argv[3:]) for number in range(int(sys.argv[2]))]
for writer in writers:
    writer.start()
for line in sys.stdin:
    if line.startswith("excuse"):
        excused = int(line.split()[1])
    else:
        now = time.monotonic()
        while not problems and any(writer.succeeded_since < now for writer in writers):
            time.sleep(0.05)
        excused = None
        while problems:
            print(problems.pop(0))
    print("ok", flush=True)
