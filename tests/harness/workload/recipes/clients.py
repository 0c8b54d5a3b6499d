"""The kazoo clients of the fault harness. `recipes.rs` describes the commands and the output.

Each server has the holder of one lock and the rival for another, which know only this server and also watch a node. The writers
know all servers. All use kazoo's default session timeout and retry policy.
"""

import contextlib
import itertools
import logging
import sys
import threading
import time

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

SERVERS = sys.argv[1:]
PIPELINE_PAIRS = 700
TIMEOUT = 60
ERRORS = (KazooException, KazooTimeoutError)

records = []


def now():
    return time.monotonic_ns() // 1000


def record(*words):
    records.append(" ".join(map(str, words)))


def background(target, *arguments):
    thread = threading.Thread(target=target, args=arguments, daemon=True)
    thread.start()
    return thread


def wait(condition, deadline):
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.1)
    return True


class Client:
    """A session that starts at `server`, and stays there if it is pinned."""

    def __init__(self, name, server, is_pinned=True):
        self.name, self.place = f"kazoo {name}", server if is_pinned else "any"
        hosts = [SERVERS[server]] if is_pinned else SERVERS[server:] + SERVERS[:server]
        self.zk = KazooClient(",".join(hosts), randomize_hosts=False)
        self.has_expired, self.seen_zxid = False, 0
        self.zk.add_listener(self.on_state)
        self.zk.start(TIMEOUT)

    def on_state(self, state):
        self.has_expired |= state == KazooState.LOST

    def harm(self, outcome):
        record("harm", outcome, self.place, self.name)

    def watch(self, path):
        def on_change(_data, stat):
            if stat.mzxid < self.seen_zxid and not self.has_expired:
                record("misordered", self.name, "saw zxid", stat.mzxid, "after", self.seen_zxid)
            self.seen_zxid = stat.mzxid

        self.zk.DataWatch(path, on_change)
        return self

    def responds(self):
        with contextlib.suppress(*ERRORS):
            return self.zk.connected and self.zk.exists_async("/").get(timeout=10) is not None
        return False

    def check(self, zxid, deadline):
        """Records the harm to this client. Its watch, if it has one, must reach `zxid`."""
        if not wait(self.responds, deadline):
            self.harm("NoRecovery")
        elif self.has_expired:
            self.harm("Expiry")
        elif self.seen_zxid and not wait(lambda: self.seen_zxid >= zxid, deadline):
            self.harm("EndedWatch")

    def close(self):
        self.zk.stop()
        self.zk.close()


class Contender(Client):
    """Acts as the holder of its lock only while it is connected, as kazoo's manual demands."""

    def __init__(self, name, server, path):
        self.mutex, self.is_owner, self.is_connected, self.since = threading.Lock(), False, False, None
        self.acquired = threading.Event()
        super().__init__(name, server)
        self.path, self.lock = path, self.zk.Lock(path)
        background(self.acquire)

    def acquire(self):
        with contextlib.suppress(*ERRORS):
            self.lock.acquire()
            self.update(is_owner=True)
            self.acquired.set()

    def on_state(self, state):
        super().on_state(state)
        self.update(is_owner=False if state == KazooState.LOST else None, is_connected=state == KazooState.CONNECTED)

    def update(self, is_owner=None, is_connected=None):
        with self.mutex:
            self.is_owner = self.is_owner if is_owner is None else is_owner
            self.is_connected = self.is_connected if is_connected is None else is_connected
            if self.is_owner and self.is_connected:
                self.since = self.since or now()
            elif self.since:
                record("hold", self.path, self.since, now())
                self.since = None

    def close(self):
        self.update(is_owner=False)
        self.lock.cancel()
        super().close()


class Writer(Client):
    def __init__(self, server, number):
        super().__init__("writer", server, is_pinned=False)
        self.stopped, self.last_start, self.last_zxid = threading.Event(), 0, 0
        self.thread = background(self.write, server, number)

    def write(self, server, number):
        for index in itertools.count():
            key, start, transaction = f"{number}-{server}-{index}", now(), self.zk.transaction()
            transaction.create(f"/writes/{key}", bytes(100))
            transaction.set_data("/latest", b"")
            with contextlib.suppress(*ERRORS):
                created, stat = transaction.commit()
                if isinstance(created, str):
                    record("write", server, key, start, now(), stat.mzxid)
                    self.last_start, self.last_zxid = start, stat.mzxid
            if self.stopped.wait(0.5):
                return


class Pipeline(Client):
    """Sends pairs of a write and a read without waiting. Each read must see exactly the write before it."""

    def __init__(self, server, number):
        super().__init__("pipeline", server)
        self.path, self.pairs = self.zk.create(f"/pipeline-{number}", ephemeral=True), []

    def send(self):
        self.pairs = [(self.zk.set_async(self.path, b""), self.zk.get_async(self.path)) for _ in range(PIPELINE_PAIRS)]

    def check(self, zxid, deadline):
        if not wait(lambda: all(read.ready() for _, read in self.pairs), deadline):
            return self.harm("NoRecovery")
        for write, read in self.pairs:
            if write.successful() and read.successful() and read.value[1].version != write.value.version:
                record("misordered", "a pipeline read version", read.value[1].version, "after writing", write.value.version)
        super().check(zxid, deadline)


class Round:
    def __init__(self, number, load, focus):
        deadline = time.monotonic() + 2 * TIMEOUT
        admin = Client("admin", focus, is_pinned=False)
        for path in "/writes", "/latest":
            admin.zk.ensure_path(path)
        self.pipelines = [Pipeline(focus, number)] if load == "Pipelines" else []
        paths = [f"/locks/{number}-{server}" for server in range(3)]
        self.holders = [Contender("holder", server, paths[server]).watch("/latest") for server in range(3)]
        assert all(holder.acquired.wait(TIMEOUT) for holder in self.holders), "the holders did not get their locks"
        self.rivals = [Contender("rival", (server + 1) % 3, paths[server]).watch("/latest") for server in range(3)]
        assert wait(lambda: all(len(rival.lock.contenders()) == 2 for rival in self.rivals), deadline), "the rivals do not wait"
        admin.close()
        self.writers = [Writer(server, number) for server in range(3)]
        assert wait(lambda: all(writer.last_start for writer in self.writers), deadline), "the writers did not start"

    def finish(self):
        repaired_at, deadline = now(), time.monotonic() + TIMEOUT
        for writer in self.writers:
            if not wait(lambda writer=writer: writer.last_start > repaired_at, deadline):
                writer.harm("NoRecovery")
        for writer in self.writers:
            writer.stopped.set()
        for writer in self.writers:
            writer.thread.join(10)
        latest_zxid = max(writer.last_zxid for writer in self.writers)
        deadline = time.monotonic() + TIMEOUT
        for client in self.writers + self.holders + self.rivals + self.pipelines:
            client.check(latest_zxid, deadline)
        for holder in self.holders:
            holder.close()
        for rival in self.rivals:
            if not rival.acquired.wait(TIMEOUT) and not rival.has_expired:
                rival.harm("NoRecovery")
        for client in self.writers + self.rivals + self.pipelines:
            client.close()
        for server in range(3):
            reader = Client("reader", server)
            # A write orders the read after all earlier writes, which `sync` does not guarantee.
            reader.zk.set("/latest", b"")
            record("stored", *reader.zk.get_children("/writes"))
            reader.close()


def main():
    logging.disable(logging.CRITICAL)
    for command, *arguments in map(str.split, sys.stdin):
        if command == "start":
            current = Round(arguments[0], arguments[1], int(arguments[2]))
        elif command == "pipeline":
            for pipeline in current.pipelines:
                pipeline.send()
        else:
            current.finish()
            while records:
                print(records.pop(0))
        print("ok")


main()
