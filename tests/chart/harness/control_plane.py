"""The real control plane. Its storage is Go etcd, so that it does not depend on the product under test."""

import json
import secrets
import subprocess
from pathlib import Path

from .api import Api, ApiError
from .network import host_port

ROOT = Path(__file__).resolve().parents[3]
PEERS = ROOT / "target/peers"
KUBERNETES = PEERS / "kubernetes-1.34.3/env/bin"
HELM = PEERS / "helm-4.2.0/env/bin/helm"

# The others need a real node, or manage kinds that no chart here uses.
CONTROLLERS = (
    "statefulset,job,deployment,replicaset,endpointslice,disruption,garbagecollector,namespace,serviceaccount,"
    "root-ca-cert-publisher,persistentvolume-binder,pvc-protection,pv-protection,ttl-after-finished"
)


class ControlPlane:
    def __init__(self, directory, network, wait):
        self.directory = directory
        self.kubeconfig = directory / "kubeconfig"
        self.processes = {}
        token, key, ca_file = secrets.token_hex(16), directory / "accounts.key", directory / "pki/apiserver.crt"
        (directory / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key], check=True)
        self.write_kubeconfig(f"https://{host_port(network.gateway, 6443)}", ca_file, token)
        self.start(
            PEERS / "etcd-3.5.16/etcd",
            f"--data-dir={directory}/etcd",
            "--unsafe-no-fsync",
            "--listen-client-urls=http://127.0.0.1:12379",
            "--advertise-client-urls=http://127.0.0.1:12379",
            "--listen-peer-urls=http://127.0.0.1:12380",
        )
        self.start(
            KUBERNETES / "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:12379",
            f"--cert-dir={ca_file.parent}",
            f"--bind-address={network.gateway}",
            f"--advertise-address={network.gateway}",
            f"--service-cluster-ip-range={network.services}",
            f"--token-auth-file={directory}/tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            # Only the node lifecycle controller would remove the taint from new nodes.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        wait("the API server's certificate", ca_file.with_suffix(".key").exists)
        self.api = Api(network.gateway, 6443, ca_file, token)
        wait("the API server", self.is_ready, timeout=300)
        common = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        self.start(KUBERNETES / "kube-scheduler", *common)
        self.start(
            KUBERNETES / "kube-controller-manager",
            *common,
            f"--controllers={CONTROLLERS}",
            f"--root-ca-file={ca_file}",
            f"--flex-volume-plugin-dir={directory}/plugins",
            "--pvclaimbinder-sync-period=2s",
        )

    def write_kubeconfig(self, server, ca_file, token):
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": server, "certificate-authority": str(ca_file)}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.touch(mode=0o600)
        self.kubeconfig.write_text(json.dumps(config))

    def start(self, program, *flags):
        with open(self.directory / f"{program.name}.log", "w") as log:
            command = [program, *flags]
            self.processes[program.name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env={})

    def is_ready(self):
        self.check()
        try:
            return self.api.get("/readyz") == b"ok"
        except (OSError, ApiError):
            return False

    def check(self):
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"{name} exited; see {self.directory}/{name}.log")
