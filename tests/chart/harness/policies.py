"""Enforces NetworkPolicies with nftables, because the reference CNI plugins ignore them.

As in Kubernetes, the node may connect to every port. The test process counts as the node. CoreDNS counts as a pod in kube-system.
"""

import collections
import contextlib
import json
import time
from pathlib import Path

from .programs import run

# A sandbox's address appears here before its containers start, and in the pod's status only afterwards.
CNI_RESULTS = Path("/var/lib/cni/results")

Endpoint = collections.namedtuple("Endpoint", "namespace address labels ports")


class Policies:
    def __init__(self, cluster):
        self.cluster = cluster
        self.family = "ip6" if cluster.network.ipv6 else "ip"
        self.policies = cluster.informer("/apis/networking.k8s.io/v1/networkpolicies")
        self.sandboxes = {}
        cluster.spawn(self.run)

    def run(self):
        applied = None
        while True:
            state = (self.policies.all(), list(self.endpoints()))
            if state != applied:
                run("nft", "--file", "-", stdin=self.table(*state))
                applied = state
            time.sleep(0.25)

    def endpoints(self):
        yield Endpoint("kube-system", self.cluster.network.node, {"k8s-app": "kube-dns"}, {})

        self.sandboxes = {path: self.sandboxes.get(path) or read_sandbox(path) for path in sorted(CNI_RESULTS.glob("pods-*"))}
        for namespace, name, address in filter(None, self.sandboxes.values()):
            if pod := self.cluster.pods.get(namespace, name):
                ports = [port for container in pod["spec"]["containers"] for port in container.get("ports", [])]
                numbers = {port.get("name"): port["containerPort"] for port in ports}
                yield Endpoint(namespace, address, pod["metadata"].get("labels", {}), numbers)

    def table(self, policies, endpoints):
        """Returns a script that replaces the table atomically."""
        table = f"table {self.family} policies"
        lines = [f"add {table}", f"delete {table}", f"{table} {{"]
        for hook, direction in [("forward", "Ingress"), ("forward", "Egress"), ("input", "Egress")]:
            lines += [f"chain {hook}{direction} {{", f"type filter hook {hook} priority 0"]
            lines += ["ct state != new accept", "meta l4proto != { tcp, udp } accept"]
            lines += [*self.rules(direction, policies, endpoints), "}"]
        return "\n".join([*lines, "}\n"])

    def rules(self, direction, policies, endpoints):
        own_field, peer_field, peers_key = ("daddr", "saddr", "from") if direction == "Ingress" else ("saddr", "daddr", "to")
        isolated = []
        for policy in policies:
            namespace = policy["metadata"]["namespace"]
            spec = policy["spec"]
            selected = select([spec], namespace, endpoints)
            if direction not in spec["policyTypes"] or not selected:
                continue

            isolated += selected
            for rule in spec.get(direction.lower(), []):
                match = self.addresses(own_field, selected)
                peers = endpoints
                if rule.get(peers_key):
                    peers = select(rule[peers_key], namespace, endpoints)
                    match += " " + self.addresses(peer_field, peers)
                if peers:
                    targets = selected if direction == "Ingress" else peers
                    yield from (f"{match} {port} accept" for port in self.ports(rule, targets))

        if isolated:
            yield f"{self.addresses(own_field, isolated)} drop"

    def ports(self, rule, targets):
        if not rule.get("ports"):
            yield ""
        for port in rule.get("ports", []):
            match = f"{port['protocol'].lower()} dport"
            if isinstance(name := port["port"], str):
                yield from (f"{self.addresses('daddr', [it])} {match} {it.ports[name]}" for it in targets if name in it.ports)
            else:
                yield f"{match} >= {port['port']} {match} <= {port.get('endPort', port['port'])}"

    def addresses(self, field, endpoints):
        return f"{self.family} {field} {{ {', '.join({endpoint.address for endpoint in endpoints})} }}"


def read_sandbox(path):
    """Returns the pod's namespace, name and address, or None if the file is incomplete or gone."""
    with contextlib.suppress(FileNotFoundError, json.JSONDecodeError):
        result = json.loads(path.read_text())
        arguments = dict(result["cniArgs"])
        return arguments["K8S_POD_NAMESPACE"], arguments["K8S_POD_NAME"], result["result"]["ips"][0]["address"].split("/")[0]


def select(peers, namespace, endpoints):
    return [endpoint for endpoint in endpoints if any(is_peer(peer, namespace, endpoint) for peer in peers)]


def is_peer(peer, namespace, endpoint):
    if "ipBlock" in peer:
        raise ValueError("ipBlock in a NetworkPolicy is not supported")

    is_in_scope = endpoint.namespace == namespace
    if "namespaceSelector" in peer:
        is_in_scope = matches(peer["namespaceSelector"], {"kubernetes.io/metadata.name": endpoint.namespace})
    return is_in_scope and matches(peer.get("podSelector", {}), endpoint.labels)


def matches(selector, labels):
    def holds(expression):
        exists = expression["key"] in labels
        is_in = labels.get(expression["key"]) in expression.get("values", [])
        return {"In": is_in, "NotIn": not is_in, "Exists": exists, "DoesNotExist": not exists}[expression["operator"]]

    return selector.get("matchLabels", {}).items() <= labels.items() and all(map(holds, selector.get("matchExpressions", [])))
