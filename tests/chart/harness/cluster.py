"""The harness's interface."""

import datetime
import json
import os
import shutil
import subprocess
import tempfile
import threading
import time
import traceback
from pathlib import Path

from . import linux
from .api import Informer
from .control_plane import HELM, KUBERNETES, ControlPlane
from .dns import Dns
from .images import unpack
from .kubelet import Kubelet
from .network import Network, isolate
from .policies import Policies
from .provisioner import Provisioner
from .proxy import Proxy


class Cluster:
    """Starts a cluster in `directory`, which is emptied first. Use it in a `with` statement, once per process.

    The process continues in new namespaces (see `network.isolate`). It reaches pods and services, and uses the cluster DNS.
    `archive` is the image `quorate`. `images` maps other repository names to `images.Image`.
    DNS is `dns_delay` seconds behind. ConfigMap and Secret volumes are refreshed every `volume_delay` seconds.
    """

    def __init__(self, directory, archive, images=None, ipv6=False, domain="cluster.local", dns_delay=3, volume_delay=5):
        isolate()
        os.umask(0o022)
        self.directory, self.domain, self.volume_delay = Path(directory).resolve(), domain, volume_delay
        shutil.rmtree(self.directory, ignore_errors=True)
        (self.directory / "control-plane").mkdir(parents=True)
        self.errors, self.control_plane, self.helm_program = [], None, HELM
        self.images = {"quorate": unpack(archive, self.directory / "image")} | (images or {})
        self.network = Network(ipv6)
        (self.directory / "resolv.conf").write_text(f"nameserver {self.network.gateway}\n")
        linux.mount(self.directory / "resolv.conf", "/etc/resolv.conf", flags=linux.BIND)
        self.control_plane = ControlPlane(self.directory / "control-plane", self.network, self.wait)
        self.api = self.control_plane.api
        kinds = ["pods", "services", "configmaps", "secrets", "persistentvolumeclaims", "persistentvolumes"]
        informers = [Informer(self.api, f"/api/v1/{kind}", self.spawn) for kind in kinds]
        self.pods, self.services, self.config_maps, self.secrets, self.claims, self.volumes = informers
        self.slices = Informer(self.api, "/apis/discovery.k8s.io/v1/endpointslices", self.spawn)
        self.provisioner, self.kubelet = Provisioner(self), Kubelet(self)
        self.policies = Policies(self)
        self.dns, self.proxy = Dns(self, dns_delay), Proxy(self)

    def __enter__(self):
        return self

    def __exit__(self, kind, _error, _traceback):
        """Keeps the logs, and after a failure the volumes. The processes end with this one."""
        if kind is None:
            self.check()
        for name in ["image", "control-plane/etcd", *(["volumes"] if kind is None else [])]:
            shutil.rmtree(self.directory / name, ignore_errors=True)

    def namespace(self, name):
        """Creates a namespace that enforces the restricted Pod Security level."""
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ["enforce", "warn"]}
        self.api.create("/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        self.wait("the default service account", lambda: self.api.get(f"/api/v1/namespaces/{name}/serviceaccounts/default"))
        return Namespace(self, name)

    def volume_path(self, namespace, claim):
        return self.provisioner.directory / self.claims.get(namespace, claim)["spec"]["volumeName"]

    def wait(self, what, condition, timeout=180):
        """Returns the first true result of `condition`."""
        deadline = time.monotonic() + timeout
        while not (result := condition()):
            self.check()
            if time.monotonic() > deadline:
                raise TimeoutError(f"timed out after {timeout} s waiting for {what}")
            time.sleep(0.2)
        return result

    def check(self):
        """Raises the first error of a stand-in, such as an unsupported pod field."""
        if self.errors:
            raise RuntimeError(f"the harness failed: {self.errors[0]}")
        if self.control_plane:
            self.control_plane.check()

    def spawn(self, function, *arguments):
        def run():
            try:
                function(*arguments)
            except Exception:
                self.errors.append(traceback.format_exc())

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def event(self, namespace, text):
        """Appends to the namespace's timeline, `logs/NAMESPACE/events.log`."""
        path = self.directory / "logs" / namespace / "events.log"
        path.parent.mkdir(parents=True, exist_ok=True)
        with open(path, "a") as log:
            print(datetime.datetime.now(datetime.UTC).strftime("%H:%M:%S.%f")[:-3], text, file=log)


class Namespace:
    def __init__(self, cluster, name):
        self.cluster, self.name = cluster, name
        self.wait = cluster.wait

    def helm(self, *arguments, values=None, check=True):
        """Runs Helm. `values` is the content of a values file."""
        options = [] if values is None else ["--values", "-"]
        return self.run(self.cluster.helm_program, [*arguments, *options], json.dumps(values), check)

    def kubectl(self, *arguments, stdin="", check=True):
        return self.run(KUBERNETES / "kubectl", arguments, stdin, check)

    def apply(self, *objects):
        """Applies objects, each a dictionary or YAML text."""
        texts = [item if isinstance(item, str) else json.dumps(item) for item in objects]
        self.kubectl("apply", "--validate=strict", "--filename=-", stdin="\n---\n".join(["", *texts]))

    def run(self, program, arguments, stdin, check):
        """Returns stdout and stderr. Without `check`, returns the exit status and that output."""
        line = " ".join(map(str, [program.name, *arguments]))
        self.event(line)
        environment = {"KUBECONFIG": self.cluster.control_plane.kubeconfig, "HOME": self.cluster.directory / "home"}
        with tempfile.TemporaryFile("w+") as source, tempfile.TemporaryFile("w+") as sink:
            source.write(stdin)
            source.seek(0)
            command = [program, "--namespace", self.name, *arguments]
            process = subprocess.Popen(command, stdin=source, stdout=sink, stderr=sink, env=environment)
            try:
                self.wait(line, lambda: process.poll() is not None, timeout=900)
            finally:
                process.kill()
            sink.seek(0)
            return outcome(line, process.returncode, sink.read(), check)

    def exec(self, pod, *command, container=None, stdin="", timeout=120, check=True):
        """Like `kubectl exec`. Returns the same as `run`."""
        result = self.container(pod, container).exec(command, timeout, stdin)
        return outcome(f"{' '.join(command)} in {pod}", result.returncode, result.stdout, check)

    def logs(self, pod, container=None):
        """Like `kubectl logs`, but includes earlier runs of the container, and works after the pod is deleted."""
        return self.container(pod, container).log.read_text(errors="replace")

    def container(self, pod, name=None):
        """Returns a `container.Container` of the newest pod with that name, by default its first."""
        newest = [it for it in self.history() if it.name == pod][-1]
        return next(it for it in newest.containers + newest.init_containers if name in (None, it.name))

    def history(self):
        """Returns every `kubelet.Pod` that has run in this namespace, oldest first."""
        return [pod for pod in self.cluster.kubelet.pods.values() if pod.namespace == self.name]

    def pod(self, name):
        """Returns the API object, or None."""
        return self.cluster.pods.get(self.name, name)

    def is_ready(self, name):
        pod = self.pod(name)
        if pod is None or "deletionTimestamp" in pod["metadata"]:
            return False
        return any(it["type"] == "Ready" and it["status"] == "True" for it in pod["status"].get("conditions", []))

    def wait_ready(self, *pods, timeout=180):
        self.wait(f"{', '.join(pods)} to be ready", lambda: all(map(self.is_ready, pods)), timeout)

    def evict(self, pod):
        """Requests an eviction, as `kubectl drain` does. Returns False if a disruption budget forbids it."""
        self.event(f"evict {pod}")
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        path = f"/api/v1/namespaces/{self.name}/pods/{pod}/eviction"
        return self.cluster.api.request("POST", path, body, tolerate=[429]) is not None

    def volume_path(self, claim):
        return self.cluster.volume_path(self.name, claim)

    def host(self, name):
        """Returns the full DNS name of a service, or of `POD.SERVICE`."""
        return f"{name}.{self.name}.svc.{self.cluster.domain}"

    def event(self, text):
        self.cluster.event(self.name, text)


def outcome(line, status, output, check):
    if not check:
        return status, output
    if status != 0:
        raise AssertionError(f"`{line}` exited with status {status}:\n{output}")
    return output
