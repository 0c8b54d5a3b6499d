"""A session that outlives restarts: whether a server takes it, and which zxid it names, without a transaction in between.

    told.py HOST:PORT            then, line by line: HOST:PORT SEEN
"""

import sys

from wire import EXISTS, Closed, Connection, watched

first = Connection(sys.argv[1], timeout=60_000)
first.drop()
print("ready", flush=True)
for line in sys.stdin:
    address, seen = line.split()
    try:
        again = Connection(address, session=first.session, password=first.password, seen=int(seen))
        print(again.call(EXISTS, watched("/none"))[0], flush=True)
        again.drop()
    except Closed:
        print("turned away", flush=True)
