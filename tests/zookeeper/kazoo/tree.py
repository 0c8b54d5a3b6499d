"""Compares the trees of servers node by node: data, every field of the stat, the ACL.

    tree.py HOST:PORT HOST:PORT …        prints how many nodes there are, or what differs
    tree.py --no-config HOST:PORT …      the same of different ensembles: without /zookeeper/config

They are read one after the other, and sessions may end meanwhile: what differs is looked at again for a while.
"""

import logging
import sys
import time

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError


logging.disable(logging.CRITICAL)
NO_CONFIG = sys.argv[1] == "--no-config"
# Paths that are not compared, because a 3.4 server has no configuration node.
IGNORED: set[str] = set()


def tree(address):
    zk = KazooClient(address, timeout=20)
    zk.start(timeout=30)
    zk.add_auth("digest", "super:super")
    zk.sync("/")
    nodes, paths = {}, ["/"]
    while paths:
        asked = [(path, zk.get_async(path), zk.get_acls_async(path), zk.get_children_async(path)) for path in paths]
        paths = []
        for path, found, acls, children in asked:
            try:
                (data, stat), (acl, _), names = found.get(), acls.get(), children.get()
            except NoNodeError:  # an ephemeral of a client that has just gone
                continue
            # Every server writes this one for itself when it starts, and lists its lines in any order.
            if path == "/zookeeper/config":
                data, stat = b"" if NO_CONFIG else b"\n".join(sorted(data.splitlines())), ()
            acl = sorted((entry.perms, entry.id.scheme, entry.id.id) for entry in acl)
            nodes[path] = (data, tuple(stat), acl)
            paths.extend(f"{path.rstrip('/')}/{name}" for name in names)
    if "/zookeeper/config" not in nodes and "version: 3.4." in zk.command(b"srvr"):
        IGNORED.update(["/zookeeper", "/zookeeper/config"])
    zk.stop()
    zk.close()
    return nodes


def differences(addresses):
    first, *others = [tree(address) for address in addresses]
    different = [
        f"{path}: {addresses[0]} has {first.get(path)}, {address} has {other.get(path)}"
        for address, other in zip(addresses[1:], others)
        for path in sorted(first.keys() | other.keys())
        if path not in IGNORED and first.get(path) != other.get(path)
    ]
    return different, len(first)


def main():
    sessions_have_ended = time.monotonic() + 30
    while True:
        began = time.monotonic()
        different, count = differences(sys.argv[2:] if NO_CONFIG else sys.argv[1:])
        if not different or began > sessions_have_ended:
            break
        time.sleep(1)
    print("\n".join([*different, f"{count} nodes"]))
    sys.exit(1 if different else 0)


main()
