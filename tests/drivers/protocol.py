"""The Python side of the drivers' protocol, which tests/deployment/originals/client_matrix/driver.rs defines."""

import sys
import threading

ADDRESS = sys.argv[1]
CERTIFICATES = sys.argv[2] if len(sys.argv) > 2 else None
USER, PASSWORD = "alice", "secret"

_output = threading.Lock()


def respond(*words):
    with _output:
        print(*(word.decode() if isinstance(word, bytes) else word for word in words), flush=True)


def respond_error(error):
    respond("error", *repr(error).split())


def requests():
    """Reports that the client is connected, and yields the words of each request."""
    respond("ready")
    for line in sys.stdin:
        yield line.split()
