"""Writes that lack a name: how each is answered, and that the ensemble goes on.

    nameless.py HOST:PORT PATH
"""

import sys

from wire import CREATE, DELETE, MULTI, SET, SET_ACL, Connection, create, delete, multi, put, set_acl

address, path = sys.argv[1:]
connection = Connection(address)
NOBODY = [(31, "world", None)]
for name, op, body in (
    ("to begin with", CREATE, create(path)),
    ("create: path", CREATE, create(None)),
    ("create: id", CREATE, create(path + "/a", b"", NOBODY)),
    ("delete: path", DELETE, delete(None)),
    ("set: path", SET, put(None)),
    ("set acl: id", SET_ACL, set_acl(path, NOBODY)),
    ("multi: path", MULTI, multi((CREATE, create(None)))),
    ("to end with", CREATE, create(path + "/b")),
):
    _, error, _ = connection.call(op, body)
    print(f"{name}: {error}")
