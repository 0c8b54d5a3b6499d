"""Who is let in with a certificate that may have been revoked.

    revoked.py HOST:PORT FOLDER NAME…        the folder holds ca.crt, and NAME.crt and NAME.key of each
"""

import logging
import sys

from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError

logging.disable(logging.CRITICAL)
address, folder, *names = sys.argv[1:]
for name in names:
    files = {"ca": f"{folder}/ca.crt", "certfile": f"{folder}/{name}.crt", "keyfile": f"{folder}/{name}.key"}
    client = KazooClient(address, use_ssl=True, verify_certs=False, **files)
    try:
        client.start(timeout=5)
        print(f"{name} is let in")
    except KazooTimeoutError:
        print(f"{name} is refused")
    client.stop()
    client.close()
