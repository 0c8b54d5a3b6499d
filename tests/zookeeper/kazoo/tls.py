"""Who a client with a certificate is, and whether one without gets in.

    tls.py HOST:PORT FOLDER        the folder holds ca.crt, client.crt and client.key
"""

import logging
import sys

from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.security import ACL, Id

logging.disable(logging.CRITICAL)
address, folder = sys.argv[1:]


def client(**options):
    return KazooClient(address, use_ssl=True, ca=f"{folder}/ca.crt", verify_certs=False, **options)


known = client(certfile=f"{folder}/client.crt", keyfile=f"{folder}/client.key")
known.start(timeout=20)
known.create("/mine", b"1" * 200_000, acl=[ACL(31, Id("auth", ""))])
acl, _ = known.get_acls("/mine")
print([(entry.perms, entry.id.scheme, entry.id.id) for entry in acl])
print(len(known.get("/mine")[0]))
known.create("/named", b"", acl=[ACL(1, Id("x509", "CN=somebody"))])
try:
    known.get("/named")
    print("read what is for somebody else")
except Exception as refusal:
    print(type(refusal).__name__)
known.stop()
known.close()

stranger = client()
try:
    stranger.start(timeout=3)
    print("a client without a certificate is let in")
except KazooTimeoutError:
    print("a client without a certificate is refused")
stranger.stop()
stranger.close()
