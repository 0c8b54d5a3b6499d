"""The pod network: one bridge, and a network namespace with a new address for each pod. It has no route to anywhere else."""

import ipaddress
import itertools
import os
import signal
import subprocess
import sys
import threading

from . import linux


def isolate():
    """Continues in a child with new network, mount and PID namespaces, so that nothing outlives it.

    Call it before starting threads. The parent exits with the child's status.
    """
    sys.stdout.flush()
    linux.call("unshare", linux.NEWPID)
    pid = os.fork()
    if pid != 0:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os._exit(linux.wait_for_exit(pid))
    linux.prctl(linux.SET_PDEATHSIG, signal.SIGKILL)
    linux.call("unshare", linux.NEWNET | linux.NEWNS)
    linux.mount(None, "/", flags=linux.REC | linux.PRIVATE)
    linux.mount("proc", "/proc", "proc")
    os.makedirs("/run/netns", exist_ok=True)
    linux.mount("tmpfs", "/run/netns", "tmpfs")
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]


def ip(script, *options):
    result = subprocess.run(["ip", *options, "-batch", "-"], input=script, text=True, capture_output=True)
    if result.returncode != 0:
        raise RuntimeError(f"ip failed on {script!r}: {result.stderr}")


def host_port(address, port):
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


class Network:
    def __init__(self, ipv6):
        self.pods = ipaddress.ip_network("fd00:10:244::/64" if ipv6 else "10.244.0.0/16")
        self.services = ipaddress.ip_network("fd00:10:96::/112" if ipv6 else "10.96.0.0/16")
        self.gateway = str(self.pods[1])
        self.flags = "nodad" if ipv6 else ""
        # Held while a pod's namespace is changed or removed.
        self.lock = threading.Lock()
        self.numbers = itertools.count(2)
        # Without a fixed MAC address, a bridge changes its address when a port is added.
        ip(f"""link set lo up
            link add bridge0 address 02:00:00:00:00:01 type bridge mcast_snooping 0
            address add {self.gateway}/{self.pods.prefixlen} dev bridge0 {self.flags}
            link set bridge0 up\n""")

    def add_pod(self):
        """Returns the name of a new network namespace, and its address."""
        number = next(self.numbers)
        name, address = f"pod{number}", str(self.pods[number])
        ip(f"netns add {name}\nlink add {name} type veth peer name eth0 netns {name}\nlink set {name} master bridge0 up\n")
        script = f"""link set lo up
            address add {address}/{self.pods.prefixlen} dev eth0 {self.flags}
            link set eth0 up
            route add {self.services} via {self.gateway}\n"""
        ip(script, "-netns", name)
        return name, address

    def remove_pod(self, name):
        ip(f"link delete {name}\nnetns delete {name}\n")

    def add_service(self, address):
        ip(f"address replace {address} dev lo {self.flags}\n")

    def resolv_conf(self, namespace, domain):
        return f"search {namespace}.svc.{domain} svc.{domain} {domain}\nnameserver {self.gateway}\noptions ndots:5\n"
