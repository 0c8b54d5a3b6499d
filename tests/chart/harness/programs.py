"""The programs that `cargo xtask prove chart` fetches, and the daemons among them."""

import os
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PEERS = ROOT / "target/peers"
KUBERNETES = PEERS / "kubernetes-1.34.3/env/bin"
KUBERNETES_NODE = PEERS / "kubernetes-node-1.34.3/env/bin"
CONTAINERD = PEERS / "containerd-1.6.20/usr"
COREDNS = PEERS / "coredns-1.8.4/env/bin/coredns"
HELM_3 = PEERS / "helm-3.19.0/env/bin/helm"
HELM_4 = PEERS / "helm-4.2.0/env/bin/helm"

# Go programs use less CPU time if they collect garbage less often.
ENVIRONMENT = {"PATH": f"{CONTAINERD}/bin:{os.environ['PATH']}", "GOGC": "400"}


class Daemons:
    """Runs programs in `directory`, which also has their configuration and logs."""

    def __init__(self, directory):
        self.directory = directory
        self.directory.mkdir(parents=True)
        self.processes = []

    def start(self, program, *flags):
        with open(self.directory / f"{program.name}.log", "w") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.processes.append(subprocess.Popen([program, *flags], cwd=self.directory, env=ENVIRONMENT, **streams))

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.touch(mode=0o600)
        path.write_text(text)
        return path

    def check(self):
        for process in self.processes:
            if process.poll() is not None:
                name = process.args[0].name
                raise RuntimeError(f"{name} exited; see {self.directory}/{name}.log")


def run(*command, stdin=""):
    result = subprocess.run(command, input=stdin, text=True, capture_output=True)
    if result.returncode != 0:
        raise RuntimeError(f"`{' '.join(map(str, command))}` exited with status {result.returncode}: {result.stderr}")
    return result.stdout
