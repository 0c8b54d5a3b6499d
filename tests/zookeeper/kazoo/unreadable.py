"""A request that cannot be read, and one behind it. Java's leader commits nothing more then, so nobody waits for an answer.

    unreadable.py HOST:PORT PATH
"""

import sys

from wire import CREATE, Connection, create, integer

connection = Connection(sys.argv[1])
connection.call(CREATE, create("/before"))
connection.send(CREATE, integer(50) + b"/cut short")
connection.send(CREATE, create(sys.argv[2]))
print("sent", flush=True)
sys.stdin.readline()
