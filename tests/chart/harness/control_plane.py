"""The control plane. Its storage is Go etcd, so that it does not depend on the product under test."""

import json
import secrets

from .api import Api, ApiError
from .network import host_port
from .programs import KUBERNETES, PEERS, run

# The others manage nodes, or kinds that no chart here uses.
CONTROLLERS = (
    "statefulset,job,endpointslice,disruption,garbagecollector,serviceaccount,"
    "root-ca-cert-publisher,persistentvolume-binder,pvc-protection,pv-protection,ttl-after-finished"
)


class ControlPlane:
    def __init__(self, daemons, network, wait):
        token = secrets.token_hex(16)
        tokens = daemons.write("tokens.csv", f"{token},admin,admin,system:masters\n")
        key = daemons.write("accounts.key", run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout"))
        ca_file = daemons.directory / "pki/apiserver.crt"
        self.kubeconfig = daemons.write("kubeconfig", kubeconfig(f"https://{host_port(network.node, 6443)}", ca_file, token))

        daemons.start(
            PEERS / "etcd-3.5.16/etcd",
            "--data-dir=/var/lib/etcd",
            "--unsafe-no-fsync",
            "--listen-client-urls=http://127.0.0.1:12379",
            "--advertise-client-urls=http://127.0.0.1:12379",
            "--listen-peer-urls=http://127.0.0.1:12380",
        )
        daemons.start(
            KUBERNETES / "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:12379",
            f"--cert-dir={ca_file.parent}",
            f"--bind-address={network.node}",
            f"--advertise-address={network.node}",
            f"--service-cluster-ip-range={network.services}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--kubelet-preferred-address-types=InternalIP",
            "--enable-priority-and-fairness=false",
            # Only the node lifecycle controller would remove the taint from new nodes.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        wait("the API server's certificate", ca_file.with_suffix(".key").exists)
        self.api = Api(network.node, 6443, ca_file, token)
        wait("the API server", self.is_ready)

        common = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        daemons.start(KUBERNETES / "kube-scheduler", *common)
        daemons.start(
            KUBERNETES / "kube-controller-manager",
            *common,
            f"--controllers={CONTROLLERS}",
            f"--root-ca-file={ca_file}",
            "--flex-volume-plugin-dir=/var/lib/volume-plugins",
        )

    def is_ready(self):
        try:
            return self.api.get("/readyz") == b"ok"
        except (OSError, ApiError):
            return False


def kubeconfig(server, ca_file, token):
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {"server": server, "certificate-authority": str(ca_file)}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    return json.dumps(config)
