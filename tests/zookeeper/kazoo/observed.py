"""What clients of observers rely on: sync, watches, and sessions that live as long as their clients.

    observed.py VOTER OBSERVER…
"""

import logging
import queue
import sys
import time

from kazoo.client import KazooClient

logging.disable(logging.CRITICAL)
TIMEOUT = 2


def connect(host, timeout):
    zk = KazooClient(host, timeout=timeout)
    zk.start(timeout=30)
    return zk


voter = connect(sys.argv[1], 20)
clients = [connect(host, TIMEOUT) for host in sys.argv[2:]]
owned = [(zk.create("/observed/alive-", ephemeral=True, sequence=True, makepath=True), zk.client_id[0]) for zk in clients]
until = time.monotonic() + 2 * TIMEOUT
for zk in clients:
    path = voter.create("/observed/value-", sequence=True)
    for value in (b"%d" % number for number in range(20)):
        voter.set(path, value)
        zk.sync(path)
        assert zk.get(path)[0] == value, "a read after a sync is stale"
    events = queue.Queue()
    zk.get(path, watch=events.put)
    voter.delete(path)
    assert events.get(timeout=30).type == "DELETED"
# From here on they only ping, and the leader hears of that through the followers alone.
time.sleep(max(until - time.monotonic(), 1.5 * TIMEOUT))
for path, session in owned:
    stat = voter.exists(path)
    assert stat is not None and stat.ephemeralOwner == session, f"the session of {path} has expired"
for zk in [*clients, voter]:
    zk.stop()
    zk.close()
