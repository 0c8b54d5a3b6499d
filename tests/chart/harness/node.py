"""The node: containerd with the CNI plugins, the kubelet, kube-proxy and CoreDNS."""

import contextlib
import json
import os
from pathlib import Path

from .programs import CONTAINERD, COREDNS, KUBERNETES_NODE

NAME = "node"
DOMAIN = "cluster.local"
SANDBOX_IMAGE = "pause:1"
CONTAINERD_SOCKET = Path("/run/containerd/containerd.sock")

# Seconds for which CoreDNS caches a response. The slow value is kubeadm's.
DNS_CACHE_SECONDS = 3
SLOW_DNS_CACHE_SECONDS = 30


def start_containerd(daemons, network):
    # With `ptp`, all traffic between pods passes the node's firewall.
    plugin = {"type": "ptp", "ipam": {"type": "host-local", "subnet": network.pods, "routes": [{"dst": network.anywhere}]}}
    cni = daemons.write("cni/pods.conflist", json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [plugin]}))

    # These would write to /opt, or load kernel modules.
    disabled = ["internal.v1.opt", "snapshotter.v1.aufs", "snapshotter.v1.devmapper", "snapshotter.v1.zfs"]
    config = f"""version = 2
        disabled_plugins = {json.dumps([f"io.containerd.{name}" for name in disabled])}
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{SANDBOX_IMAGE}"
        disable_cgroup = true
        disable_apparmor = true
        restrict_oom_score_adj = true
        stats_collect_period = 600
        cni = {{bin_dir = "{CONTAINERD}/lib/cni", conf_dir = "{cni.parent}"}}\n"""
    daemons.start(CONTAINERD / "bin/containerd", "--config", daemons.write("containerd.toml", config))


def start_kubelet(daemons, network, kubeconfig, pod_logs):
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [network.node],
        "clusterDomain": DOMAIN,
        "resolvConf": "",
        "podLogsDir": str(pod_logs),
        "maxPods": 250,
        "eventRecordQPS": 1,
        # The kubelet must neither change the host nor depend on its free resources.
        "protectKernelDefaults": True,
        "oomScoreAdj": oom_score_adjustment(),
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "failSwapOn": False,
        "makeIPTablesUtilChains": False,
        "localStorageCapacityIsolation": False,
        "evictionHard": {"memory.available": "0%"},
        "imageGCHighThresholdPercent": 100,
        "volumePluginDir": "/var/lib/volume-plugins",
    }
    daemons.start(
        KUBERNETES_NODE / "kubelet",
        f"--config={daemons.write('kubelet.json', json.dumps(config))}",
        f"--kubeconfig={kubeconfig}",
        f"--node-ip={network.node}",
    )


def start_proxy(daemons, network, kubeconfig):
    daemons.start(
        KUBERNETES_NODE / "kube-proxy",
        f"--kubeconfig={kubeconfig}",
        "--proxy-mode=nftables",
        f"--cluster-cidr={network.pods}",
        # Keep the host's settings.
        f"--oom-score-adj={oom_score_adjustment()}",
        "--conntrack-max-per-core=0",
        "--conntrack-tcp-timeout-established=0",
        "--conntrack-tcp-timeout-close-wait=0",
    )


def start_dns(daemons, network, kubeconfig, slow_namespaces):
    config = f""". {{
            bind {network.node} 127.0.0.1
            errors
            kubernetes {DOMAIN} in-addr.arpa ip6.arpa {{
                kubeconfig {kubeconfig} test
                pods insecure
                ttl {DNS_CACHE_SECONDS}
            }}
            cache {DNS_CACHE_SECONDS}
        }}\n"""

    for namespace in slow_namespaces:
        config += f"""{namespace}.svc.{DOMAIN} {{
            bind {network.node}
            forward . 127.0.0.1
            cache {{
                success 1024 {SLOW_DNS_CACHE_SECONDS} {SLOW_DNS_CACHE_SECONDS}
                denial 1024 {SLOW_DNS_CACHE_SECONDS} {SLOW_DNS_CACHE_SECONDS}
            }}
        }}\n"""
    daemons.start(COREDNS, "-conf", daemons.write("Corefile", config))


def container_processes(pod):
    """Returns the ids of the processes in the pod's first container."""
    container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    init = Path(f"/run/containerd/io.containerd.runtime.v2.task/k8s.io/{container}/init.pid").read_text()
    pid_namespace = os.readlink(f"/proc/{init}/ns/pid")

    processes = []
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/{name}/ns/pid") == pid_namespace:
                processes.append(int(name))
    return processes


def oom_score_adjustment():
    return int(Path("/proc/self/oom_score_adj").read_text())
