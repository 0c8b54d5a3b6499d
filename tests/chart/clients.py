"""Real clients: python-etcd3 and kazoo. Each has one connection to one address, and never repeats a request."""

import dataclasses
import logging
import os
import re
import socket
import ssl
import sys
import threading
from pathlib import Path

from harness.network import host_port
from harness.programs import PEERS

os.environ |= {"GRPC_ENABLE_FORK_SUPPORT": "0", "GRPC_VERBOSITY": "NONE"}
# kazoo would parse the system's CAs for every connection.
os.environ["SSL_CERT_FILE"] = os.devnull
sys.path += [str(PEERS / name) for name in ["python-etcd3", "kazoo", "pure-sasl"]]
logging.getLogger("kazoo").setLevel(logging.CRITICAL + 1)
# kazoo's connection thread ends with an exception if the password is wrong.
threading.excepthook = lambda report: report.exc_type.__module__.startswith("kazoo") or threading.__excepthook__(report)

# Timeout for a request, in seconds.
TIMEOUT = 15


@dataclasses.dataclass
class Credentials:
    ca: Path = None
    cert: Path = None
    key: Path = None
    user: str = None
    password: str = None

    def wrap(self, connection, host):
        context = ssl.create_default_context(cafile=self.ca)
        context.load_cert_chain(self.cert, self.key)
        return context.wrap_socket(connection, server_hostname=host)


class Etcd:
    def __init__(self, address, port, host, credentials):
        import etcd3

        # Fail at once if the port is closed.
        socket.create_connection((address, port), 3).close()
        self.client = etcd3.client(
            host_port(address, port).rpartition(":")[0],
            port,
            ca_cert=credentials.ca,
            cert_cert=credentials.cert,
            cert_key=credentials.key,
            user=credentials.user,
            password=credentials.password,
            timeout=TIMEOUT,
            grpc_options=[
                ("grpc.ssl_target_name_override", host),
                ("grpc.use_local_subchannel_pool", 1),
                ("grpc.enable_retries", 0),
            ],
        )
        # gRPC sends call credentials only over TLS. The metadata has the token too.
        self.client.call_credentials = None

    def write(self, name):
        """Returns the revision."""
        return self.client.put(f"/{name}", name).header.revision

    def read(self):
        """Returns the names that the member has, after it has caught up."""
        pairs = self.client.get_prefix_response("/").kvs
        assert all(pair.key == b"/" + pair.value for pair in pairs), "a key has a wrong value"
        return {pair.value.decode() for pair in pairs}

    def members(self):
        """Returns each member's pod, whether it votes, and its identity."""
        members = self.call(self.client.clusterstub.MemberList, "MemberListRequest").members
        # The library predates learners, whose flag is field 5.
        return sorted(
            (re.match(r"https?://([^.]+)", it.peerURLs[0])[1], all(f.field_number != 5 for f in it.UnknownFields()), it.ID)
            for it in members
        )

    def is_leader(self):
        status = self.call(self.client.maintenancestub.Status, "StatusRequest")
        return status.leader == status.header.member_id

    def call(self, method, request):
        from etcd3 import etcdrpc

        return method(getattr(etcdrpc, request)(), TIMEOUT, metadata=self.client.metadata)

    def close(self):
        self.client.close()


class ZooKeeper:
    def __init__(self, address, port, host, credentials):
        from kazoo.client import KazooClient

        socket.create_connection((address, port), 3).close()
        self.target, self.host, self.credentials = (address, port), host, credentials
        sasl = {"mechanism": "DIGEST-MD5", "username": credentials.user, "password": credentials.password}
        self.client = KazooClient(
            host_port(address, port),
            timeout=TIMEOUT,
            sasl_options=sasl if credentials.user else None,
            use_ssl=bool(credentials.ca),
            ca=credentials.ca,
            certfile=credentials.cert,
            keyfile=credentials.key,
        )
        self.interruptions = []
        self.client.add_listener(lambda state: None if state == "CONNECTED" else self.interruptions.append(state))
        self.client.start(10)

    def write(self, name):
        """Returns the zxid. Also fails if the connection was lost between requests."""
        if self.interruptions:
            raise ConnectionError(f"the session was {self.interruptions[0]}")
        return self.client.create_async(f"/{name}", name.encode(), include_data=True).get(TIMEOUT)[1].czxid

    def read(self):
        self.client.sync_async("/").get(TIMEOUT)
        names = sorted(set(self.client.get_children_async("/").get(TIMEOUT)) - {"zookeeper"})
        # Reading every value would take too long.
        for name in names[:: len(names) // 20 + 1]:
            assert self.client.get_async(f"/{name}").get(TIMEOUT)[0] == name.encode(), f"{name} has a wrong value"
        return set(names)

    def members(self):
        """The identity is the configuration's version."""
        self.client.sync_async("/").get(TIMEOUT)
        text = self.client.get_async("/zookeeper/config").get(TIMEOUT)[0].decode()
        version = re.search(r"version=(\w+)", text)[1]
        return sorted((pod, role == "participant", version) for pod, role in re.findall(r"server\.\d+=([^.]+).*:([a-z]+)", text))

    def is_leader(self):
        connection = socket.create_connection(self.target, TIMEOUT)
        with self.credentials.wrap(connection, self.host) if self.credentials.ca else connection as stream:
            stream.sendall(b"srvr")
            return b"Mode: leader" in stream.makefile("rb").read()

    def close(self):
        self.client.stop()
        self.client.close()
