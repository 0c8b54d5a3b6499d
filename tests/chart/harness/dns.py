"""The cluster DNS, with CoreDNS's A, AAAA and PTR records. Like a cache, it is `delay` seconds behind."""

import collections
import ipaddress
import socket
import struct
import time

A, PTR, AAAA = 1, 12, 28
NXDOMAIN = 3


def ready_endpoints(slices, service):
    """Yields each ready endpoint of a service, with the ports of its slice."""
    for item in slices.all(service["metadata"]["namespace"]):
        if item["metadata"].get("labels", {}).get("kubernetes.io/service-name") == service["metadata"]["name"]:
            for endpoint in item.get("endpoints") or []:
                if endpoint["conditions"].get("ready", True):
                    yield endpoint, item.get("ports") or []


class Dns:
    def __init__(self, cluster, delay):
        self.cluster, self.delay = cluster, delay
        self.views = collections.deque()
        self.view = {}
        address = cluster.network.gateway
        self.socket = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        cluster.spawn(self.refresh)
        cluster.spawn(self.serve)

    def refresh(self):
        while True:
            self.views.append((time.monotonic(), self.records()))
            while self.views and self.views[0][0] <= time.monotonic() - self.delay:
                self.view = self.views.popleft()[1]
            time.sleep(0.25)

    def records(self):
        records = collections.defaultdict(list)

        def add(name, text, has_pointer=True):
            address = ipaddress.ip_address(text)
            records[name].append((A if address.version == 4 else AAAA, address.packed))
            if has_pointer:
                labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
                records[address.reverse_pointer].append((PTR, labels + b"\0"))

        for service in self.cluster.services.all():
            name = f"{service['metadata']['name']}.{service['metadata']['namespace']}.svc.{self.cluster.domain}"
            is_headless = service["spec"]["clusterIP"] == "None"
            if not is_headless:
                add(name, service["spec"]["clusterIP"])
            for endpoint, _ in ready_endpoints(self.cluster.slices, service):
                address = endpoint["addresses"][0]
                add(f"{endpoint.get('hostname') or address.replace('.', '-').replace(':', '-')}.{name}", address)
                if is_headless:
                    add(name, address, has_pointer=False)
        return dict(records)

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(4096)
            labels, end = [], 12
            while query[end]:
                labels.append(query[end + 1 : end + 1 + query[end]].decode().lower())
                end += 1 + query[end]
            (wanted,) = struct.unpack_from("!H", query, end + 1)
            records = self.view.get(".".join(labels))
            matches = [data for kind, data in records or [] if kind == wanted]
            # 0xC00C points to the name in the question. The TTL is 5 s.
            answers = [struct.pack("!HHHIH", 0xC00C, wanted, 1, 5, len(data)) + data for data in matches]
            header = struct.pack("!HHHHH", 0x8580 | (0 if records else NXDOMAIN), 1, len(answers), 0, 0)
            self.socket.sendto(query[:2] + header + query[12 : end + 5] + b"".join(answers), client)
