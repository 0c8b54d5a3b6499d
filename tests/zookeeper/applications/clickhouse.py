"""Inserts into three replicas of a ReplicatedMergeTree table. Arguments: connection string, unpacked packages."""

import threading
import time
from collections import Counter
from pathlib import Path

from driver import Processes, UnavailableError, request, serve

REPLICAS = range(3)
HTTP_PORT = 8123
TCP_PORT = 9000
INTERSERVER_PORT = 9009
BLOCK_ROWS = 10

CONFIG = """<yandex>
  <logger><level>warning</level><console>1</console></logger>
  <listen_host>127.0.0.1</listen_host>
  <http_port>{http_port}</http_port>
  <tcp_port>{tcp_port}</tcp_port>
  <interserver_http_host>127.0.0.1</interserver_http_host>
  <interserver_http_port>{interserver_port}</interserver_http_port>
  <path>{path}/</path>
  <mark_cache_size>67108864</mark_cache_size>
  <users_config>{users}</users_config>
  <zookeeper>{nodes}<session_timeout_ms>15000</session_timeout_ms></zookeeper>
</yandex>
"""

# The deduplication window covers the whole run, so a retry is safe after any delay.
TABLE = """CREATE TABLE events (id UInt64) ENGINE = ReplicatedMergeTree('/clickhouse/events', 'replica{replica}')
ORDER BY id SETTINGS replicated_deduplication_window = 100000"""


class Writer(threading.Thread):
    """Inserts unique blocks into one replica. A failed insert is retried on the next replica."""

    def __init__(self, replica: int) -> None:
        super().__init__(daemon=True)
        self.replica = replica
        self.acknowledged: list[range] = []
        self.retries = 0
        self.stopping = threading.Event()
        self.start()

    def run(self) -> None:
        while not self.stopping.wait(0.1):
            block, replica = self.block(len(self.acknowledged)), self.replica
            while True:
                try:
                    insert(replica, block)
                    break
                except UnavailableError:
                    self.retries += 1
                    replica = (replica + 1) % len(REPLICAS)
                    time.sleep(0.2)
            self.acknowledged.append(block)

    def block(self, number: int) -> range:
        first = (number * len(REPLICAS) + self.replica) * BLOCK_ROWS
        return range(first, first + BLOCK_ROWS)


class ClickHouse:
    def __init__(self, processes: Processes, hosts: str, home: str) -> None:
        self.processes, self.hosts, self.home = processes, hosts, Path(home)
        for replica in REPLICAS:
            self.start(replica)
            query(replica, TABLE.format(replica=replica))
        self.writers = [Writer(replica) for replica in REPLICAS]

    def progress(self) -> str:
        ids = ",".join(str(writer.block(len(writer.acknowledged) + 10).start) for writer in self.writers)
        count = f"SELECT uniqExact(id) FROM events WHERE id IN ({ids})"
        self.processes.wait(
            "new rows of every writer on every replica",
            lambda: all(int(query(replica, count)) == len(self.writers) for replica in REPLICAS),
        )
        return f"{len(self.acknowledged())} rows, {sum(writer.retries for writer in self.writers)} retries"

    def failover(self) -> str:
        old = self.leader(list(REPLICAS))
        self.processes.kill(f"replica{old}")
        new = self.leader([replica for replica in REPLICAS if replica != old])
        self.start(old)
        return f"replica{new} replaced replica{old}"

    def verify(self) -> str:
        for writer in self.writers:
            writer.stopping.set()
        self.processes.wait("the last inserts", lambda: not any(writer.is_alive() for writer in self.writers))
        for writer in self.writers:
            # The block's hash in ZooKeeper predates all failures, and must still prevent a duplicate.
            insert(writer.replica, writer.acknowledged[0])
        expected = self.acknowledged()
        for replica in REPLICAS:
            # After a connection loss during a commit, ClickHouse keeps the local part for five minutes, even if
            # ZooKeeper never received the commit. A restart compares the parts with ZooKeeper immediately.
            query(replica, "SYSTEM RESTART REPLICA events")
            rows = self.synchronized_rows(replica)
            assert rows == expected, f"replica{replica}: missing {list(expected - rows)}, extra {list(rows - expected)}"
            merged = query(replica, "SELECT count() FROM system.parts WHERE table = 'events' AND level > 0")
            assert int(merged) > 0, f"replica{replica} has no merged part"
        return f"every replica has all {len(expected)} acknowledged rows exactly once"

    def start(self, replica: int) -> None:
        path = self.processes.directory / f"replica{replica}"
        addresses = (address.split(":") for address in self.hosts.split(","))
        config = path.with_suffix(".xml")
        config.write_text(
            CONFIG.format(
                http_port=HTTP_PORT + replica,
                tcp_port=TCP_PORT + replica,
                interserver_port=INTERSERVER_PORT + replica,
                path=path,
                users=self.home / "etc/clickhouse-server/users.xml",
                nodes="".join(f"<node><host>{host}</host><port>{port}</port></node>" for host, port in addresses),
            )
        )
        libraries = ":".join(map(str, self.home.glob("**/lib/*-linux-gnu")))
        server = str(self.home / "usr/sbin/clickhouse-server")
        self.processes.start(path.name, ["env", f"LD_LIBRARY_PATH={libraries}", server, f"--config-file={config}"])
        self.processes.wait(f"{path.name} to start", lambda: query(replica, "SELECT 1"))

    def leader(self, replicas: list[int]) -> int:
        is_leader = "SELECT 1 FROM system.replicas WHERE is_leader AND NOT is_session_expired"
        return self.processes.wait("a leader", lambda: [each for each in replicas if query(each, is_leader)])[0]

    def acknowledged(self) -> Counter[int]:
        return Counter(row for writer in self.writers for block in writer.acknowledged for row in block)

    def synchronized_rows(self, replica: int) -> Counter[int]:
        is_idle = "SELECT 1 FROM system.replicas WHERE NOT is_readonly AND queue_size = 0 AND log_pointer > log_max_index"
        self.processes.wait(f"replica{replica} to process its queue", lambda: query(replica, is_idle))
        return Counter(map(int, query(replica, "SELECT id FROM events").split()))


def insert(replica: int, block: range) -> None:
    query(replica, "INSERT INTO events VALUES " + ",".join(f"({row})" for row in block))


def query(replica: int, statement: str) -> str:
    return request(HTTP_PORT + replica, "POST", "/", statement)


if __name__ == "__main__":
    serve(ClickHouse)
