"""Sessions that only one server knows (localSessionsEnabled): as Java's servers treat them, whoever leads.

    local.py HOST:PORT OTHER_HOST:PORT upgrading|fixed NODE
"""

import sys
import time

from wire import *  # noqa: F403 - the protocol's words

address, other, kind, node = sys.argv[1:]
UNKNOWN, LOCAL = 0, -120


def monitored(key):
    lines = [line.split("\t") for line in words(address, "mntr").splitlines()]
    return int(next(value for name, value in lines if name == key))


def again(client, where=address):
    """The session that a client gets that comes with its own."""
    for _ in range(10):
        try:
            return Connection(where, session=client.session, password=client.password)
        except Closed:
            # While Java closes a session, it can close that session's new connection before the response is sent.
            time.sleep(0.1)
    raise AssertionError(f"{where} closes every connection of session {client.session:x}")


def ask(client, op, body, wanted=0):
    error = client.call(op, body)[1]
    assert error == wanted, f"{address}: operation {op} was answered with {error} and not {wanted}"


def ephemeral(path):
    return create(path, flags=EPHEMERAL)


def multi_errors(client, *operations):
    """What became of each operation."""
    reader, errors = client.call(MULTI, multi(*operations))[2], []
    while True:
        op, done, error = reader.integer(), reader.flag(), reader.integer()
        if done:
            return errors
        assert op == -1, "it was done"
        errors.append(error)
        reader.integer()


client = Connection(address)
ask(client, CREATE, create(node))
assert monitored("zk_local_sessions") == 1 and monitored("zk_global_sessions") == 0, words(address, "mntr")
dump = words(address, "dump")
assert dump.startswith("SessionTracker dump:\nLocal Session Sets (") and f"\t0x{client.session:x}\n" in dump, dump
assert "\nGlobal Session" in dump, dump

# It is known there, and nowhere else.
client = again(client)
assert client.session != UNKNOWN
assert again(client, other).session == UNKNOWN
ask(client, SET, put(node, b"1"))
ask(client, SYNC, text(node))

if kind == "fixed":
    ask(client, CREATE, ephemeral(f"{node}/e"), LOCAL)
    # Java's followers let their leader say that it knows no such session.
    errors = multi_errors(client, (CREATE, create(f"{node}/a")), (CREATE, ephemeral(f"{node}/e")), (CREATE, create(f"{node}/b")))
    assert errors in ([0, LOCAL, -2], [0, -112, -2]), errors
    ask(client, CHILDREN, watched(node))
    ask(client, CREATE, create(f"{node}/c"))
else:
    ask(client, CREATE, ephemeral(f"{node}/e"))
    assert monitored("zk_local_sessions") == 0 and monitored("zk_global_sessions") == 1, words(address, "mntr")
    second = Connection(address)
    ask(second, MULTI, multi((CREATE, create(f"{node}/a")), (CREATE, ephemeral(f"{node}/f"))))
    for client in (client, second):
        moved = again(client, other)
        assert moved.session == client.session
        ask(moved, CLOSE, b"")
    last = Connection(other)
    ask(last, SYNC, text(node))
    for gone in "ef":
        ask(last, EXISTS, watched(f"{node}/{gone}"), -101)
    ask(last, CLOSE, b"")
    client = Connection(address)

ask(client, CLOSE, b"")
assert again(client).session == UNKNOWN
began = time.monotonic()  # The timeout starts before the server replies to the handshake.
silent = Connection(address, timeout=1_000)
try:
    silent.receive_frame()
    raise AssertionError("a silent client is told something")
except Closed:
    assert time.monotonic() - began > 0.8
assert again(silent).session == UNKNOWN
assert monitored("zk_local_sessions") == 0, words(address, "mntr")
