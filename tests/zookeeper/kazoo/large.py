"""Creates a node with much data, which the server must refuse, and another with little, which it must not.

    large.py HOST:PORT BYTES
"""

import logging
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

logging.disable(logging.CRITICAL)
zk = KazooClient(sys.argv[1], timeout=20)
zk.start(timeout=30)
try:
    zk.create("/large", b"x" * int(sys.argv[2]))
    sys.exit("a node of that size was created")
except KazooException as refused:
    print(f"refused: {refused!r}")
zk.retry(zk.create, "/small", b"x")
zk.stop()
zk.close()
