"""Stands in for kube-proxy: forwards each TCP connection to a cluster IP to a random ready endpoint."""

import contextlib
import random
import socket
import time

from .dns import ready_endpoints


class Proxy:
    def __init__(self, cluster):
        self.cluster = cluster
        cluster.spawn(self.listen)

    def listen(self):
        listening = set()
        while True:
            for service in self.cluster.services.all():
                address = service["spec"]["clusterIP"]
                for port in service["spec"].get("ports", []) if address != "None" else []:
                    if (target := (address, port["port"])) not in listening:
                        listening.add(target)
                        self.cluster.network.add_service(address)
                        listener = socket.create_server(target, family=socket.AF_INET6 if ":" in address else socket.AF_INET)
                        self.cluster.spawn(self.accept, listener, target)
            time.sleep(0.25)

    def accept(self, listener, target):
        while True:
            self.cluster.spawn(self.forward, listener.accept()[0], target)

    def backends(self, address, number):
        for service in self.cluster.services.all():
            if service["spec"]["clusterIP"] == address:
                names = [port.get("name", "") for port in service["spec"]["ports"] if port["port"] == number]
                for endpoint, ports in ready_endpoints(self.cluster.slices, service):
                    yield from [(endpoint["addresses"][0], port["port"]) for port in ports if port.get("name", "") in names]

    def forward(self, client, target):
        with client, contextlib.suppress(OSError):
            backends = list(self.backends(*target))
            if backends and self.cluster.policies.admits(client.getpeername()[0], *(backend := random.choice(backends))):
                with socket.create_connection(backend) as server:
                    requests = self.cluster.spawn(copy, client, server)
                    copy(server, client)
                    requests.join()


def copy(source, sink):
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
