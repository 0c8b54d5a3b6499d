"""The client matrix's driver for kazoo."""

from kazoo.client import KazooClient
from protocol import ADDRESS, CERTIFICATES, PASSWORD, USER, requests, respond, respond_error


def when_done(result, on_success):
    result.rawlink(lambda done: on_success(done.value) if done.successful() else respond_error(done.exception))


def put(key, value):
    when_done(client.set_async(key, value.encode()), lambda _: respond("put", key))


def get(key):
    when_done(client.get_async(key), lambda node: respond("get", key, node[0]))


def watch(key):
    # kazoo drops plain watches when it reconnects. DataWatch sets them again, and reports the initial value too.
    client.DataWatch(key, lambda _, stat: respond("event" if stat.version else "watch", key))


options = {}
if CERTIFICATES:
    options = {
        "use_ssl": True,
        "ca": f"{CERTIFICATES}/ca.crt",
        "certfile": f"{CERTIFICATES}/client.crt",
        "keyfile": f"{CERTIFICATES}/client.key",
        "auth_data": [("digest", f"{USER}:{PASSWORD}")],
    }
client = KazooClient(ADDRESS, timeout=30, **options)
client.start(timeout=60)
for operation, *arguments in requests():
    {"put": put, "get": get, "watch": watch}[operation](*arguments)
