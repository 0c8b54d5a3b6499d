"""Enforces the ingress rules of NetworkPolicies, with routing rules that drop a pod's responses.

As in Kubernetes, the node may connect to every port. The test process counts as the node.
"""

import time

from .api import Informer
from .network import ip
from .supported import fields, unsupported

SELECTOR = fields("matchLabels")
INGRESS = {"ports": fields("port", protocol=["TCP"]), "from": {"podSelector": SELECTOR}}
POLICY = {"podSelector": SELECTOR, "policyTypes": ["Ingress"], "ingress": INGRESS}

# The ports below those of outgoing connections.
SERVER_PORTS = "1-32767"


class Policies:
    def __init__(self, cluster):
        self.cluster = cluster
        self.policies = Informer(cluster.api, "/apis/networking.k8s.io/v1/networkpolicies", cluster.spawn)
        cluster.spawn(self.run)

    def run(self):
        applied = {}
        while True:
            for pod in self.pods():
                old, new = applied.get(pod.uid, set()), self.routing_rules(pod)
                script = [f"rule add {rule}\n" for rule in sorted(new - old)] + [f"rule delete {rule}\n" for rule in old - new]
                with self.cluster.network.lock:
                    if script and pod.sandbox:
                        ip("".join(script), "-netns", pod.sandbox, f"-{self.cluster.network.pods.version}")
                applied[pod.uid] = new
            time.sleep(0.2)

    def routing_rules(self, pod):
        if (allowed := self.allowed(pod)) is None:
            return set()
        accept = {
            f"priority 1 to {source or 'all'} ipproto tcp sport {port or SERVER_PORTS} table main" for source, port in allowed
        }
        return accept | {f"priority 2 ipproto tcp sport {SERVER_PORTS} blackhole"}

    def admits(self, source, address, port):
        allowed = next((self.allowed(pod) for pod in self.pods() if pod.address == address), None)
        return allowed is None or any(
            its_source in (None, source) and its_port in (None, port) for its_source, its_port in allowed
        )

    def allowed(self, pod):
        """Returns pairs of a source address and a port, where None stands for any. Returns None if no policy selects the pod."""
        policies = [policy["spec"] for policy in self.policies.all(pod.namespace)]
        if names := list(unsupported(policies, POLICY)):
            raise ValueError(f"unsupported fields in a NetworkPolicy: {', '.join(names)}")
        policies = [policy for policy in policies if matches(policy["podSelector"], pod)]
        numbers = {port.get("name"): port["containerPort"] for it in pod.containers for port in it.spec.get("ports", [])}
        result = {(self.cluster.network.gateway, None)}
        for rule in [rule for policy in policies for rule in policy.get("ingress", [])]:
            neighbors = [other for other in self.pods() if other.namespace == pod.namespace]
            sources = [it.address for peer in rule.get("from", []) for it in neighbors if matches(peer["podSelector"], it)]
            ports = [numbers.get(port["port"], port["port"]) for port in rule.get("ports", [])] or [None]
            result |= {(source, port) for source in (sources if rule.get("from") else [None]) for port in ports}
        return result if policies else None

    def pods(self):
        return [pod for pod in self.cluster.kubelet.pods.values() if pod.sandbox]


def matches(selector, pod):
    return selector.get("matchLabels", {}).items() <= pod.object["metadata"].get("labels", {}).items()
