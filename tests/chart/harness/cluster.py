"""The cluster that the scenarios share."""

import os
import queue
import shutil
import threading
import time
import traceback
from pathlib import Path

from . import node
from .api import Informer, is_ready
from .control_plane import ControlPlane
from .images import Images
from .namespace import Namespace
from .network import Network
from .policies import Policies
from .programs import Daemons
from .provisioner import Provisioner

ISOLATE = Path(__file__).with_name("isolate.sh")
# Time for the kubelet to learn of a changed ConfigMap or Secret.
VOLUME_DELAY_SECONDS = 2


class Cluster:
    """Starts a cluster in `directory`, which is emptied first. The process must run under `ISOLATE`.

    `archive` is the image of `binary`. `slow_namespaces` have the usual delays: CoreDNS caches for 30 s, and the kubelet
    refreshes ConfigMap and Secret volumes every 60 to 90 s. In the other namespaces, both take a few seconds.
    """

    def __init__(self, directory, archive, binary, ipv6, slow_namespaces):
        if not Path("/run/isolated").is_dir():
            raise RuntimeError(f"a kubelet would change this host: run the command under {ISOLATE}")

        os.umask(0o022)
        shutil.rmtree(directory, ignore_errors=True)
        self.directory = directory
        self.pod_logs = directory / "pod-logs"
        self.slow_namespaces = slow_namespaces
        self.namespaces = {}
        self.errors = []
        self.daemons = Daemons(directory / "daemons")
        self.network = Network(ipv6)

        node.start_containerd(self.daemons, self.network)
        self.wait("containerd", node.CONTAINERD_SOCKET.exists)
        self.images = Images(archive, binary)
        self.images.derive(node.SANDBOX_IMAGE, {}, entrypoint=["sleep", "1000000"])

        control_plane = ControlPlane(self.daemons, self.network, self.wait)
        self.api = control_plane.api
        self.kubeconfig = control_plane.kubeconfig
        node.start_kubelet(self.daemons, self.network, self.kubeconfig, self.pod_logs)
        node.start_dns(self.daemons, self.network, self.kubeconfig, slow_namespaces)
        self.wait("the node", self.is_node_ready)
        node.start_proxy(self.daemons, self.network, self.kubeconfig)

        self.pods = self.informer("/api/v1/pods", self.on_pod)
        self.services = self.informer("/api/v1/services")
        self.changed_sources = queue.SimpleQueue()
        self.informer("/api/v1/configmaps", self.changed_sources.put)
        self.informer("/api/v1/secrets", self.changed_sources.put, labels="owner!=helm")
        self.spawn(self.refresh_volumes)
        Provisioner(self)
        Policies(self)

    def namespace(self, name, helm):
        """Creates a namespace that enforces the restricted Pod Security level."""
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ["enforce", "warn"]}
        self.api.create("/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        self.wait("the default service account", lambda: self.api.get(f"/api/v1/namespaces/{name}/serviceaccounts/default"))
        self.namespaces[name] = Namespace(self, name, helm)
        return self.namespaces[name]

    def label_node(self, labels):
        """A value of None removes the label."""
        self.api.request("PATCH", f"/api/v1/nodes/{node.NAME}", {"metadata": {"labels": labels}})

    def wait(self, what, condition, timeout=240, interval=0.5):
        """Returns the first true result of `condition`."""
        deadline = time.monotonic() + timeout
        while not (result := condition()):
            self.check()
            if time.monotonic() > deadline:
                raise TimeoutError(f"timed out after {timeout} s waiting for {what}")
            time.sleep(interval)
        return result

    def check(self):
        """Raises an error if a thread of the harness has failed, or a daemon has exited."""
        if self.errors:
            raise RuntimeError(f"the harness failed: {self.errors[0]}")
        self.daemons.check()

    def informer(self, path, on_change=lambda _: None, labels=""):
        informer = Informer(self.api, f"{path}?labelSelector={labels}", on_change)
        self.spawn(informer.follow)
        return informer

    def spawn(self, function, *arguments):
        def run():
            try:
                function(*arguments)
            except Exception:
                self.errors.append(traceback.format_exc())

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def is_node_ready(self):
        item = self.api.get(f"/api/v1/nodes/{node.NAME}")
        return item and is_ready(item)

    def on_pod(self, pod):
        self.namespaces[pod["metadata"]["namespace"]].record(pod)

    def refresh_volumes(self):
        """When a ConfigMap or Secret changes, annotates its namespace's pods. The kubelet then refreshes their volumes."""
        while True:
            sources = [self.changed_sources.get()]
            while not self.changed_sources.empty():
                sources.append(self.changed_sources.get())
            namespaces = {source["metadata"]["namespace"] for source in sources} - self.slow_namespaces
            time.sleep(VOLUME_DELAY_SECONDS)

            patch = {"metadata": {"annotations": {"quorate.test/refreshed": str(time.time())}}}
            for (namespace, name), pod in self.pods.objects.items():
                if namespace in namespaces and pod["status"]["phase"] == "Running":
                    self.api.request("PATCH", f"/api/v1/namespaces/{namespace}/pods/{name}", patch, tolerate=[404])
