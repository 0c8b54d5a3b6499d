"""Runs the chart's scenarios. `cargo xtask prove chart` fetches the programs, builds the image and calls this file.

Each group has its own process and Kubernetes cluster, and runs its scenarios one at a time.
"""

import argparse
import concurrent.futures
import dataclasses
import os
import subprocess
import sys
import time
import traceback

import bitnami
import identity
import scenarios
from harness.cluster import Cluster
from harness.control_plane import PEERS, ROOT
from release import Release

COMMON = [
    scenarios.install,
    scenarios.scale,
    scenarios.upgrade,
    scenarios.evict,
    scenarios.lose_one,
    scenarios.lose_two,
    scenarios.backup,
]
# These also run with the delays of CoreDNS's cache and of a real kubelet.
SLOW = [scenarios.scale, scenarios.upgrade, scenarios.restart_two, scenarios.lose_one]


@dataclasses.dataclass
class Group:
    product: str
    scenarios: list
    # With TLS and authentication.
    is_secure: bool = False
    ipv6: bool = False
    helm: str = "4.2.0"
    # Seconds by which DNS, and ConfigMap and Secret volumes, are behind.
    dns_delay: int = 3
    volume_delay: int = 5


# The shortest groups start last.
GROUPS = {
    "etcd": Group("etcd", [*COMMON, identity.reject]),
    "zookeeper": Group("zookeeper", COMMON, helm="3.19.0"),
    "etcd-secure": Group("etcd", [*COMMON, scenarios.rotate], is_secure=True, helm="3.19.0"),
    "zookeeper-secure": Group("zookeeper", [*COMMON, scenarios.rotate], is_secure=True),
    "etcd-slow": Group("etcd", SLOW, dns_delay=30, volume_delay=60),
    "zookeeper-slow": Group("zookeeper", SLOW, dns_delay=30, volume_delay=60),
    "etcd-bitnami": Group("etcd", [bitnami.adopt, bitnami.adopt_one], helm="3.19.0"),
    "zookeeper-bitnami": Group("zookeeper", [bitnami.adopt, bitnami.adopt_one]),
    "etcd-ipv6": Group("etcd", [scenarios.install], ipv6=True),
    "zookeeper-ipv6": Group("zookeeper", [scenarios.install], ipv6=True),
}


def main():
    parser = argparse.ArgumentParser(prog="cargo xtask prove chart [--binary FILE]")
    parser.add_argument("names", nargs="*", metavar="NAME", help="GROUP, SCENARIO or GROUP/SCENARIO; by default all")
    parser.add_argument("--list", action="store_true", help="print the selected scenarios without running them")
    parser.add_argument("--jobs", type=int, default=6, help="number of groups that run at once")
    parser.add_argument("--output", default=ROOT / "target/chart", help="directory for the logs")
    parser.add_argument("--image", help=argparse.SUPPRESS)
    parser.add_argument("--group", help=argparse.SUPPRESS)
    options = parser.parse_args()
    for name in options.names:
        if not any(select(group, [name]) for group in GROUPS):
            parser.error(f"unknown scenario {name!r}: see --list")
    if options.group:
        return run_group(options.group, options)
    groups = [group for group in GROUPS if select(group, options.names)]
    if options.list:
        for group in groups:
            print(f"{group}: {' '.join(select(group, options.names))}")
        return 0
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        statuses = pool.map(lambda group: subprocess.call([sys.executable, "-B", *sys.argv, "--group", group]), groups)
        failed = [group for group, status in zip(groups, statuses, strict=True) if status != 0]
    print(f"failed: {', '.join(failed)}" if failed else "all scenarios passed")
    return 1 if failed else 0


def select(group, names):
    """Returns the group's selected scenarios by name."""
    named = {scenario.__name__.replace("_", "-"): scenario for scenario in GROUPS[group].scenarios}
    return {name: scenario for name, scenario in named.items() if not names or {group, name, f"{group}/{name}"} & set(names)}


def run_group(name, options):
    group, has_failed = GROUPS[name], False
    delays = {"dns_delay": group.dns_delay, "volume_delay": group.volume_delay}
    with Cluster(f"{options.output}/{name}", options.image, ipv6=group.ipv6, **delays) as cluster:
        cluster.helm_program = PEERS / f"helm-{group.helm}/env/bin/helm"
        for title, scenario in select(name, options.names).items():
            namespace, started, details = cluster.namespace(title), time.monotonic(), ""
            release = Release(namespace, group.product, group.is_secure)
            try:
                scenario(release)
                cluster.check()
            except Exception:
                has_failed = True
                details = f"\n{traceback.format_exc()}logs: {cluster.directory}/logs/{title}\n"
                namespace.event(details + namespace.kubectl("get", "pods,pvc,events"))
            verdict = f"FAILED{details}" if details else f"ok  {release.note}"
            print(f"{name + '/' + title:<28} {time.monotonic() - started:4.0f} s  {verdict}".rstrip(), flush=True)
            release.stop_writers()
            cluster.api.request("DELETE", f"/api/v1/namespaces/{title}")
    return 1 if has_failed else 0


if __name__ == "__main__":
    status = main()
    sys.stdout.flush()
    # The harness's threads never end, and would fail while the interpreter shuts down.
    os._exit(status)
