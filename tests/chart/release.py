"""A release of the chart, with its writers and the checks that all scenarios share."""

import base64
import contextlib
import ssl

import clients
from certificates import Authority
from harness.programs import ROOT
from writers import PODS_MAX, Writers

CHART = ROOT / "packaging/helm/quorate"
WAIT = ["--wait", "--timeout=10m"]
# Has the characters that a shell, a JAAS file or Kubernetes would interpret.
PASSWORD = 'se cret"$(HOME)${x}\\'
# With the default requests, a node with two cores would fit only six releases.
SMALL_RESOURCES = {"requests": {"cpu": "1m", "memory": "32Mi"}}


class Release:
    def __init__(self, namespace, product, is_secure, name="test"):
        self.namespace, self.product, self.is_secure, self.name = namespace, product, is_secure, name
        self.fullname = f"{name}-{product}"
        self.client_port = 2379 if product == "etcd" else 3181 if is_secure else 2181
        self.values = {} if product == "etcd" else {"product": product}
        self.values["resources"] = SMALL_RESOURCES
        self.credentials, self.writers = clients.Credentials(), None
        # Names that every member must have, besides those of the writers, and names of the writers that may be lost.
        self.inherited, self.excused = set(), set()
        # Measurements for the summary.
        self.notes = []
        if is_secure:
            self.secure()

    def secure(self):
        self.values["tls"] = {"enabled": True, "existingSecret": f"{self.name}-tls", "clientAuth": True}
        if self.product == "etcd":
            user = "root"
            self.values["auth"] = {"rbac": {"create": True, "rootPassword": PASSWORD}}
        else:
            user = "app"
            self.values["auth"] = {
                "client": {"enabled": True, "clientUser": user, "clientPassword": PASSWORD},
                "quorum": {"enabled": True, "learnerUser": "server", "learnerPassword": f"other {PASSWORD}"},
            }
        self.authority = self.new_authority()
        self.credentials = clients.Credentials(self.authority.cert, *self.authority.issue("client"), user, PASSWORD)
        self.store_certificate(self.authority, [self.authority])

    def new_authority(self):
        return Authority(self.namespace.cluster.directory / "certificates")

    def store_certificate(self, issuer, trusted):
        """Puts a new certificate into the Secret, and returns it in DER."""
        cert, key = issuer.issue(self.host("*"), self.host())
        files = {
            "tls.crt": cert.read_bytes(),
            "tls.key": key.read_bytes(),
            "ca.crt": b"".join(it.cert.read_bytes() for it in trusted),
        }
        data = {name: base64.b64encode(content).decode() for name, content in files.items()}
        self.namespace.put("secrets", f"{self.name}-tls", data=data)
        return ssl.PEM_cert_to_DER_cert(cert.read_text())

    def install(self, chart=CHART, **values):
        self.values |= values
        self.namespace.helm("install", self.name, chart, *WAIT, values=self.values or None)
        self.writers = Writers(self)
        self.verify()

    def upgrade(self, **values):
        self.values |= values
        # The validation takes half of Helm's CPU time, and `install` covers it.
        self.namespace.helm("upgrade", self.name, CHART, *WAIT, "--disable-openapi-validation", values=self.values)

    def test(self):
        self.namespace.helm("test", self.name, "--timeout=4m")

    def stop_writers(self):
        if self.writers:
            self.writers.stop()

    def verify(self):
        """Waits until exactly the pods are the voters and accept writes. Then every member must have every acknowledged write."""
        pods = self.pods()
        self.namespace.wait_ready(*pods)
        expected = [(pod, True) for pod in pods]
        self.retry(f"the voters {', '.join(pods)}", lambda: [member[:2] for member in self.members()] == expected)
        self.writers.wait_for_progress()
        names = self.acknowledged()
        for pod in pods:
            lost = sorted(names - self.retry(f"the data of {pod}", lambda pod=pod: [self.request(pod, "read")])[0])
            assert not lost, f"{pod} lacks {len(lost)} of {len(names)} acknowledged writes: {lost[:10]}"
        restarted = self.namespace.restarted()
        assert not restarted, f"containers have restarted in {restarted}"
        self.namespace.event(f"verified {len(names)} writes at {len(pods)} members")

    def acknowledged(self):
        return (self.inherited | {write.name for write in self.writers.writes}) - self.excused

    def lose_volumes(self, *pods):
        """Kills the pods, and deletes them and their claims. Returns when the StatefulSet has replaced them."""
        self.namespace.event(f"lose the volumes of {', '.join(pods)}")
        for pod in pods:
            self.namespace.api.request("DELETE", f"{self.namespace.path}/persistentvolumeclaims/data-{pod}")
        self.crash(*pods)

    def crash(self, *pods):
        """Kills and deletes the pods. Returns when the StatefulSet has replaced them."""
        old = self.uids(pods)
        self.namespace.freeze(*pods)
        self.namespace.delete_now(*pods)
        self.namespace.wait("new pods", lambda: all(new not in [None, *old] for new in self.uids(pods)))

    def wait_for_surplus_pods(self):
        surplus = self.pods(PODS_MAX)[len(self.pods()) :]
        self.namespace.wait("the surplus pods to be deleted", lambda: not any(self.uids(surplus)))

    def pods(self, count=None):
        return [f"{self.fullname}-{ordinal}" for ordinal in range(count or self.values.get("replicaCount", 3))]

    def uids(self, pods):
        return [pod and pod["metadata"]["uid"] for pod in map(self.namespace.pod, pods)]

    def host(self, pod=None):
        return self.namespace.host(f"{pod}.{self.fullname}-headless" if pod else self.fullname)

    def address(self, pod=None):
        if pod:
            return self.namespace.pod(pod)["status"]["podIP"]
        return self.namespace.cluster.services.get(self.namespace.name, self.fullname)["spec"]["clusterIP"]

    def connect(self, pod=None, credentials=None):
        """Connects to a pod, or to the client Service."""
        library = clients.Etcd if self.product == "etcd" else clients.ZooKeeper
        return library(self.address(pod), self.client_port, self.host(pod), credentials or self.credentials)

    def request(self, pod, method, *arguments, credentials=None):
        with contextlib.closing(self.connect(pod, credentials)) as client:
            return getattr(client, method)(*arguments)

    def members(self):
        return self.retry("the members", lambda: self.request(self.pods()[0], "members"))

    def leader(self):
        return self.retry("a leader", lambda: [pod for pod in self.pods() if self.request(pod, "is_leader")])[0]

    def retry(self, what, function):
        """Waits for a true result. A client's error counts as false."""

        def attempt():
            try:
                return function()
            except AssertionError:
                raise
            except Exception as error:
                self.namespace.event(f"waiting for {what}: {' '.join(repr(error).split())[:200]}")
                return None

        return self.namespace.wait(what, attempt, timeout=180, interval=2)
