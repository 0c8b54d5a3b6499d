"""A scenario's namespace. Its timeline and its containers' logs are in `logs/NAMESPACE`."""

import contextlib
import datetime
import json
import os
import signal
import subprocess
import time

from . import node
from .api import is_ready
from .programs import ENVIRONMENT, KUBERNETES

# Timeout for Helm and kubectl, in seconds. It is above those in their arguments.
COMMAND_TIMEOUT = 900


class Namespace:
    def __init__(self, cluster, name, helm_program):
        self.cluster, self.name, self.helm_program = cluster, name, helm_program
        self.api = cluster.api
        self.wait = cluster.wait
        self.path = f"/api/v1/namespaces/{name}"
        self.directory = cluster.directory / "logs" / name
        self.directory.mkdir(parents=True)

        # The last state of every pod that has existed, by UID, oldest first.
        self.history = {}
        # The times at which a pod became unready without being deleted, each with its name.
        self.lapses = []
        # The UIDs of the pods that `freeze` has stopped.
        self.frozen = set()

    def helm(self, *arguments, values=None, check=True):
        """Runs Helm. `values` is the content of a values file."""
        options = [] if values is None else ["--values", "-"]
        return self.run(self.helm_program, [*arguments, *options], json.dumps(values), check)

    def kubectl(self, *arguments, stdin="", check=True):
        return self.run(KUBERNETES / "kubectl", arguments, stdin, check)

    def apply(self, manifest):
        self.kubectl("apply", "--validate=strict", "--filename=-", stdin=manifest)

    def put(self, kind, name, **fields):
        """Creates or replaces an object of the core API group."""
        body = {"metadata": {"name": name}} | fields
        if not self.api.request("POST", f"{self.path}/{kind}", body, tolerate=[409]):
            self.api.request("PUT", f"{self.path}/{kind}/{name}", body)

    def exec(self, pod, *command, check=True):
        return self.kubectl("exec", "--quiet", pod, "--", *command, check=check)

    def run(self, program, arguments, stdin, check):
        """Returns stdout. Without `check`, returns the exit status, and stdout with stderr."""
        line = " ".join(map(str, [program.name, *arguments]))
        self.event(line)
        environment = ENVIRONMENT | {"KUBECONFIG": self.cluster.kubeconfig, "HOME": "/run/home"}
        command = [program, "--namespace", self.name, *arguments]
        result = subprocess.run(command, input=stdin, capture_output=True, text=True, env=environment, timeout=COMMAND_TIMEOUT)

        output = result.stdout + result.stderr
        if not check:
            return result.returncode, output
        assert result.returncode == 0, f"`{line}` exited with status {result.returncode}:\n{output}"
        return result.stdout

    def pod(self, name):
        """Returns the API object, or None."""
        return self.cluster.pods.get(self.name, name)

    def logs(self, pod):
        return self.api.get(f"{self.path}/pods/{pod}/log").decode(errors="replace")

    def is_ready(self, name):
        pod = self.pod(name)
        return pod is not None and "deletionTimestamp" not in pod["metadata"] and is_ready(pod)

    def is_deleted(self, name: str, uid: str) -> bool:
        """Asks the API server, because the kubelet may stop a pod before the watch reports its deletion."""
        pods = self.api.get(f"{self.path}/pods?fieldSelector=metadata.name%3D{name}")["items"]
        return not any(pod["metadata"]["uid"] == uid and "deletionTimestamp" not in pod["metadata"] for pod in pods)

    def wait_ready(self, *pods):
        self.wait(f"{', '.join(pods)} to be ready", lambda: all(map(self.is_ready, pods)))

    def wait_for_exit(self, name):
        """Returns the exit status of the pod's first container."""
        self.wait(f"{name} to exit", lambda: (pod := self.pod(name)) and pod["status"]["phase"] in ["Succeeded", "Failed"])
        return self.pod(name)["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"]

    def restarted(self):
        """Returns the names of the pods in which a container has restarted, other than frozen ones."""
        return [pod["metadata"]["name"] for uid, pod in self.history.items() if restart_count(pod) and uid not in self.frozen]

    def evict(self, pod):
        """Requests an eviction, as `kubectl drain` does. Returns False if a disruption budget forbids it."""
        self.event(f"evict {pod}")
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        return self.api.request("POST", f"{self.path}/pods/{pod}/eviction", body, tolerate=[429]) is not None

    def freeze(self, *names):
        """Stops the pods' processes, as the failure of their nodes would. The kubelet would restart killed ones."""
        self.event(f"freeze {', '.join(names)}")
        pods = [self.pod(name) for name in names]
        self.frozen.update(pod["metadata"]["uid"] for pod in pods)
        for pid in [pid for pod in pods for pid in node.container_processes(pod)]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)

    def delete_now(self, *names):
        """Deletes pods with the shortest grace period after which the kubelet still confirms that their containers are gone."""
        for name in names:
            self.api.request("DELETE", f"{self.path}/pods/{name}?gracePeriodSeconds=1", tolerate=[404])

    def clear(self, keeps_volumes):
        """Deletes the objects that use CPU time or disk space. That is much cheaper than deleting the namespace."""
        self.event("clear the namespace")
        # The garbage collector would give the pods their full grace period.
        for group, kind in [("apps", "statefulsets"), ("batch", "jobs"), ("networking.k8s.io", "networkpolicies")]:
            self.api.request("DELETE", f"/apis/{group}/v1/namespaces/{self.name}/{kind}?propagationPolicy=Orphan")
        for kind in ["services", "pods"] if keeps_volumes else ["services", "pods", "persistentvolumeclaims"]:
            self.api.request("DELETE", f"{self.path}/{kind}?gracePeriodSeconds=1")

    def host(self, name):
        """Returns the full DNS name of a service, or of `POD.SERVICE`."""
        return f"{name}.{self.name}.svc.{node.DOMAIN}"

    def event(self, text):
        with open(self.directory / "events.log", "a") as log:
            print(datetime.datetime.now(datetime.UTC).strftime("%H:%M:%S.%f")[:-3], text, file=log)

    def record(self, pod):
        name = pod["metadata"]["name"]
        uid = pod["metadata"]["uid"]
        previous = self.history.get(uid)
        self.history = self.history | {uid: pod}
        if not previous or describe(previous) != describe(pod):
            self.event(f"pod {name}: {describe(pod)}")
        if previous and is_ready(previous) and not is_ready(pod) and "deletionTimestamp" not in pod["metadata"]:
            self.lapses.append((time.monotonic(), name))

        # The kubelet deletes a pod's logs with the pod. A hard link keeps them.
        number = list(self.history).index(uid)
        with contextlib.suppress(FileNotFoundError):
            for log in (self.cluster.pod_logs / f"{self.name}_{name}_{uid}").glob("*/*.log"):
                with contextlib.suppress(FileExistsError):
                    os.link(log, self.directory / f"{name}.{number:02}.{log.parent.name}.{log.name}")


def describe(pod):
    facts = [
        pod["status"]["phase"],
        pod["status"].get("podIP"),
        is_ready(pod) and "ready",
        "deletionTimestamp" in pod["metadata"] and "terminating",
        restart_count(pod) and f"{restart_count(pod)} restarts",
    ]
    return ", ".join(filter(None, facts))


def restart_count(pod):
    return sum(status["restartCount"] for status in pod["status"].get("containerStatuses", []))
