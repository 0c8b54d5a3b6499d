"""Stands in for the kubelets of three nodes, one per zone."""

import itertools
import shutil
import time

from . import linux, volumes
from .api import timestamp
from .container import Container
from .environment import Missing
from .supported import unsupported

ZONES = ["a", "b", "c"]


class Kubelet:
    def __init__(self, cluster):
        self.cluster = cluster
        # Every pod that was ever scheduled, by UID, oldest first.
        self.pods = {}
        for zone in ZONES:
            name, capacity = f"node-{zone}", {"cpu": "16", "memory": "64Gi", "ephemeral-storage": "100Gi", "pods": "110"}
            labels = {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "topology.kubernetes.io/zone": zone}
            status = {"capacity": capacity, "allocatable": capacity, "conditions": [{"type": "Ready", "status": "True"}]}
            cluster.api.create("/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
        cluster.spawn(self.run)

    def run(self):
        numbers = itertools.count(1)
        while True:
            for item in self.cluster.pods.all():
                if item["spec"].get("nodeName") and item["metadata"]["uid"] not in self.pods:
                    try:
                        pod = Pod(self.cluster, item, next(numbers))
                    except (LookupError, ValueError) as error:
                        raise RuntimeError(f"cannot run pod {item['metadata']['name']}: {error}") from None
                    self.pods = self.pods | {pod.uid: pod}
                    self.cluster.spawn(pod.run)
            time.sleep(0.1)


class Pod:
    def __init__(self, cluster, item, number):
        self.cluster, self.object, self.spec = cluster, item, item["spec"]
        if fields := list(unsupported(self.spec)):
            raise ValueError(f"unsupported fields: {', '.join(fields)}")
        self.namespace, self.name, self.uid = (item["metadata"][key] for key in ["namespace", "name", "uid"])
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self.hostname = self.spec.get("hostname", self.name[:63])
        self.security = self.spec.get("securityContext", {})
        self.directory = cluster.directory / "pods" / self.uid
        self.log_prefix = cluster.directory / "logs" / self.namespace / f"{self.name}.{number:03}"
        self.log_prefix.parent.mkdir(parents=True, exist_ok=True)
        policy = self.spec["restartPolicy"]
        init_policy = "Never" if policy == "Never" else "OnFailure"
        self.init_containers = [Container(self, spec, init_policy) for spec in self.spec.get("initContainers", [])]
        self.containers = [Container(self, spec, policy) for spec in self.spec["containers"]]
        self.volumes, self.mount_points, self.transitions = {}, [], {}
        self.sandbox = self.address = self.reported = self.problem = None
        self.is_terminating = False
        self.start_time = timestamp()

    def run(self):
        self.create_sandbox()
        next_refresh = time.monotonic() + self.cluster.volume_delay
        while not self.is_deleted() and self.phase() in ["Pending", "Running"]:
            try:
                self.step()
            except Missing as problem:
                if str(problem) != self.problem:
                    self.problem = str(problem)
                    self.event(self.problem)
            if time.monotonic() >= next_refresh:
                next_refresh = time.monotonic() + self.cluster.volume_delay
                for volume in self.volumes.values():
                    volume.refresh()
            self.report()
            time.sleep(0.1)
        self.terminate()
        with self.cluster.network.lock:
            self.cluster.network.remove_pod(self.sandbox)
            self.sandbox = None
        self.report()
        while not self.is_deleted():
            time.sleep(0.2)
        for path in self.mount_points:
            linux.call("umount2", path, linux.DETACH)
        shutil.rmtree(self.directory)
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
        self.cluster.api.request("DELETE", self.path, options, tolerate=[404, 409])
        self.event("deleted")

    def create_sandbox(self):
        self.sandbox, self.address = self.cluster.network.add_pod()
        names = self.hostname
        if "subdomain" in self.spec:
            names = f"{self.hostname}.{self.spec['subdomain']}.{self.namespace}.svc.{self.cluster.domain}\t{names}"
        hosts = f"127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n{self.address}\t{names}\n"
        (self.directory / "hosts").write_text(f"# Kubernetes-managed hosts file.\n{hosts}")
        (self.directory / "hostname").write_text(f"{self.hostname}\n")
        (self.directory / "resolv.conf").write_text(self.cluster.network.resolv_conf(self.namespace, self.cluster.domain))
        self.event(f"has address {self.address} on {self.spec['nodeName']}")

    def is_deleted(self):
        current = self.cluster.pods.get(self.namespace, self.name)
        if current is None or current["metadata"]["uid"] != self.uid:
            return True
        self.object = current
        return "deletionTimestamp" in current["metadata"]

    def step(self):
        for volume in self.spec.get("volumes", []):
            if volume["name"] not in self.volumes:
                self.volumes[volume["name"]] = volumes.create(self, volume)
        for container in self.pending_init_containers()[:1] or self.containers:
            container.step()

    def terminate(self):
        self.is_terminating = True
        containers = self.init_containers + self.containers
        for container in containers:
            if container.process:
                self.event(f"stopping container {container.name}")
                self.cluster.spawn(container.stop, self.object["metadata"].get("deletionGracePeriodSeconds", 0))
        while any(container.process for container in containers):
            self.report()
            time.sleep(0.1)
            for container in containers:
                container.step(may_start=False)

    def pending_init_containers(self):
        return [container for container in self.init_containers if container.exit_code != 0]

    def phase(self):
        has_stopped = self.is_terminating and not any(container.process for container in self.init_containers + self.containers)
        has_finished = self.spec["restartPolicy"] != "Always" and all(container.is_finished for container in self.containers)
        if has_stopped or has_finished:
            return "Succeeded" if all(container.exit_code == 0 for container in self.containers) else "Failed"
        if any(container.is_finished for container in self.pending_init_containers()):
            return "Failed"
        return "Running" if all(container.starts for container in self.containers) else "Pending"

    def report(self):
        statuses = [container.status() for container in self.containers]
        is_ready = all(status["ready"] for status in statuses)
        conditions = {"Initialized": not self.pending_init_containers(), "ContainersReady": is_ready, "Ready": is_ready}
        for kind, value in conditions.items():
            if self.transitions.get(kind, {}).get("status") != str(value):
                self.transitions[kind] = {"type": kind, "status": str(value), "lastTransitionTime": timestamp()}
        status = {
            "phase": self.phase(),
            "conditions": list(self.transitions.values()),
            "startTime": self.start_time,
            "hostIP": self.cluster.network.gateway,
            "podIP": self.address,
            "podIPs": [{"ip": self.address}],
            "initContainerStatuses": [it.status() | {"ready": it.exit_code == 0} for it in self.init_containers],
            "containerStatuses": statuses,
        }
        if status != self.reported and self.patch_status(status):
            self.reported = status

    def patch_status(self, status):
        current = self.cluster.api.get(self.path)
        if current is None or current["metadata"]["uid"] != self.uid:
            return True
        patch = {"metadata": {"resourceVersion": current["metadata"]["resourceVersion"]}, "status": status}
        return self.cluster.api.request("PATCH", f"{self.path}/status", patch, tolerate=[404, 409]) is not None

    def event(self, text):
        self.cluster.event(self.namespace, f"pod {self.name} {text}")
