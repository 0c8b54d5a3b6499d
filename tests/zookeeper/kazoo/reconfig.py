"""Changes the list of servers, as an administrator does.

    reconfig.py HOSTS JOINING LEAVING        prints the new list; '' changes nothing
"""

import logging
import sys
import time

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NewConfigNoQuorumError, ReconfigInProcessError, SessionExpiredError

logging.disable(logging.CRITICAL)
hosts, joining, leaving = sys.argv[1:]
wanted = {line.split("=")[0] for line in joining.split(",") if line}
gone = {f"server.{number}" for number in leaving.split(",") if number}


def is_done(config):
    names = {line.split("=")[0] for line in config.decode().splitlines()}
    return wanted <= names and not gone & names


zk = KazooClient(hosts, timeout=20)
zk.start(timeout=30)
zk.add_auth("digest", "super:super")
until = time.time() + 60
while True:
    try:
        config, _ = zk.reconfig(joining or None, leaving or None, None)
        break
    except (NewConfigNoQuorumError, ReconfigInProcessError):  # somebody has not caught up yet
        assert time.time() < until, "the new list never had a quorum"
        time.sleep(0.1)
    except (ConnectionLoss, SessionExpiredError):  # the leader went before it could answer
        config, _ = zk.retry(zk.get, "/zookeeper/config")
        if is_done(config):
            break
assert is_done(config), config
print(config.decode())
zk.stop()
