"""Fills a tree, and compares a copy of it: data, access lists, kinds of nodes, and the numbers of the next sequential names.

    copied.py fill HOSTS[/PATH]
    copied.py compare HOSTS[/PATH] HOSTS[/PATH]      prints how many nodes there are, or what differs

Ephemeral nodes and /zookeeper are not copied.
"""

import logging
import sys

from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl

logging.disable(logging.CRITICAL)


def connect(hosts):
    zk = KazooClient(hosts, timeout=20)
    zk.start(timeout=30)
    zk.add_auth("digest", "super:super")
    return zk


def fill(hosts):
    zk = connect(hosts)
    zk.create("/bytes", bytes(range(256)))
    zk.create("/guarded", b"x", acl=[make_digest_acl("bob", "secret", all=True), make_acl("ip", "127.0.0.1", read=True)])
    zk.create("/guarded/below", b"y")
    zk.create("/ünï", "schön".encode())
    zk.create("/queue")
    for _ in range(12):
        zk.create("/queue/item-", sequence=True)
    for number in range(9):
        zk.delete(f"/queue/item-{number:010}")
    zk.create("/locks")
    for _ in range(3):  # nothing is left of them but the number
        zk.delete(zk.create("/locks/lock-", ephemeral=True, sequence=True))
    # More than are asked for at once.
    for parent in range(3):
        transaction = zk.transaction()
        transaction.create(f"/wide-{parent}")
        for child in range(1000):
            transaction.create(f"/wide-{parent}/{child}", b"%d" % child)
        assert all(isinstance(result, str) for result in transaction.commit())
    zk.stop()
    zk.close()


def tree(hosts):
    zk = connect(hosts)
    zk.sync("/")
    nodes, counters, paths = {}, {}, [""]
    while paths:
        asked = [(path, zk.get_async(path or "/"), zk.get_acls_async(path or "/"), zk.get_children_async(path or "/")) for path in paths]
        paths = []
        for path, found, acls, children in asked:
            (data, stat), (acl, _), names = found.get(), acls.get(), children.get()
            owner = stat.ephemeralOwner & (1 << 64) - 1
            if owner and owner != 1 << 63 and owner >> 40 != 0xFF0000:
                continue
            counters[path] = (stat.cversion + stat.numChildren) // 2
            nodes[path] = (data, [(entry.perms, entry.id.scheme, entry.id.id) for entry in acl], owner)
            paths.extend(f"{path}/{name}" for name in names if f"{path}/{name}" != "/zookeeper")
    zk.stop()
    zk.close()
    return nodes, counters


def compare(one, other):
    (one, numbers), (other, others) = tree(one), tree(other)
    different = [path for path in sorted(one.keys() | other.keys()) if one.get(path) != other.get(path)]
    # A number may be higher, since children came while it was raised, but never be given twice. An ensemble counts /zookeeper, too.
    behind = [path for path in one.keys() & other.keys() if path and others[path] < numbers[path]]
    for path in behind[:20]:
        print(f"{path}: the next number is {numbers[path]} and {others[path]}")
    for path in different[:20]:
        print(f"{path}: {one.get(path)} and {other.get(path)}")
    print(f"{len(one)} nodes")
    sys.exit(1 if different or behind else 0)


{"fill": fill, "compare": compare}[sys.argv[1]](*sys.argv[2:])
