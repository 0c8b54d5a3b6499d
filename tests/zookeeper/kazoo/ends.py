"""Ends sessions that have none to four ephemeral nodes, which must then be gone.

    ends.py HOST:PORT[,…]
"""

import logging
import sys

from kazoo.client import KazooClient

logging.disable(logging.CRITICAL)
watcher = KazooClient(sys.argv[1], timeout=20)
watcher.start(timeout=30)
watcher.ensure_path("/ends")
for count in [0, 1, 2, 3, 4, 2, 1]:
    zk = KazooClient(sys.argv[1], timeout=20)
    zk.start(timeout=30)
    zk.set("/ends", b"%d" % count)
    for number in range(count):
        zk.create(f"/ends/{number}", ephemeral=True)
    zk.stop()
    zk.close()
    watcher.sync("/ends")
    left = watcher.get_children("/ends")
    assert not left, f"{left} are left of {count}"
watcher.stop()
watcher.close()
