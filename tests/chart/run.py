"""Runs the chart's scenarios. `cargo xtask prove chart` fetches the programs, builds the image and calls this file.

The scenarios run side by side in one Kubernetes cluster, each in its own namespace. Those for IPv6 have a second cluster.
"""

import argparse
import concurrent.futures
import dataclasses
import functools
import os
import shutil
import signal
import subprocess
import sys
import time
import traceback
from pathlib import Path

import bitnami
import identity
import manifests
import scenarios
from harness.cluster import ISOLATE, Cluster
from harness.programs import HELM_3, HELM_4, ROOT
from release import Release

# Each list starts with its longest scenarios.
COMMON = [scenarios.lose_one, scenarios.upgrade, scenarios.backup, scenarios.lose_two, scenarios.evict, scenarios.install]
# With TLS and authentication.
SECURE = [scenarios.scale, scenarios.rotate]
# Without them.
PLAIN = [
    manifests.apply,
    scenarios.upgrade_released,
    scenarios.scale_down,
    scenarios.hibernate,
    scenarios.default_deny,
    scenarios.spread,
]
# With the usual delays of CoreDNS's cache and of the kubelet's volumes.
SLOW = [scenarios.scale, scenarios.lose_one, scenarios.upgrade, scenarios.restart_two]


@dataclasses.dataclass
class Group:
    product: str
    scenarios: list
    # With TLS and authentication.
    is_secure: bool = False
    family: str = "ipv4"
    is_slow: bool = False
    helm: Path = HELM_4


GROUPS = {
    "etcd-slow": Group("etcd", SLOW, is_slow=True),
    "zookeeper-slow": Group("zookeeper", SLOW, is_slow=True, helm=HELM_3),
    "etcd-bitnami": Group("etcd", [bitnami.adopt, bitnami.adopt_old, bitnami.adopt_one], helm=HELM_3),
    "zookeeper-bitnami": Group("zookeeper", [bitnami.adopt, bitnami.adopt_one]),
    "etcd-secure": Group("etcd", [*SECURE, *COMMON], is_secure=True, helm=HELM_3),
    "zookeeper-secure": Group("zookeeper", [*SECURE, *COMMON], is_secure=True),
    "etcd": Group("etcd", [*PLAIN, *COMMON, identity.reject]),
    "zookeeper": Group("zookeeper", [*PLAIN, *COMMON], helm=HELM_3),
    "etcd-ipv6": Group("etcd", [scenarios.install], family="ipv6"),
    "zookeeper-ipv6": Group("zookeeper", [scenarios.install], family="ipv6"),
}

# Time between the starts of the first scenarios, which would otherwise all create their pods at once.
STAGGER_SECONDS = 2


def main():
    options = parse_options()
    groups = [group for group in GROUPS if select(group, options.names)]
    if options.list:
        for group in groups:
            print(f"{group}: {' '.join(select(group, options.names))}")
        return 0
    if options.cluster:
        return run_cluster([group for group in groups if GROUPS[group].family == options.cluster], options)

    options.output.mkdir(parents=True, exist_ok=True)
    families = {GROUPS[group].family for group in groups}
    processes = [subprocess.Popen([ISOLATE, sys.executable, "-B", *sys.argv, "--cluster", family]) for family in families]
    statuses = [process.wait() for process in processes]
    if any(statuses):
        return 1
    print("all scenarios passed")
    return 0


def parse_options():
    parser = argparse.ArgumentParser(prog="cargo xtask prove chart [--binary FILE]")
    parser.add_argument("names", nargs="*", metavar="NAME", help="GROUP, SCENARIO or GROUP/SCENARIO; by default all")
    parser.add_argument("--list", action="store_true", help="print the selected scenarios without running them")
    parser.add_argument("--jobs", type=int, default=10, help="number of scenarios that run at once")
    parser.add_argument("--output", type=Path, default=ROOT / "target/chart", help="directory for the logs")
    for flag in ["--image", "--image-binary", "--released-commit", "--released-binary", "--cluster"]:
        parser.add_argument(flag, help=argparse.SUPPRESS)

    options = parser.parse_args()
    for name in options.names:
        if not any(select(group, [name]) for group in GROUPS):
            parser.error(f"unknown scenario {name!r}: see --list")
    return options


def select(group, names):
    """Returns the group's selected scenarios by name."""
    named = {scenario.__name__.replace("_", "-"): scenario for scenario in GROUPS[group].scenarios}
    return {name: scenario for name, scenario in named.items() if not names or {group, name, f"{group}/{name}"} & set(names)}


def run_cluster(groups, options):
    selected = [(group, title, scenario) for group in groups for title, scenario in select(group, options.names).items()]
    # The groups take turns, so that their longest scenarios start first, and the slow groups do not leave the CPU idle.
    selected.sort(key=lambda item: GROUPS[item[0]].scenarios.index(item[2]))
    slow_namespaces = {f"{group}-{title}" for group, title, _ in selected if GROUPS[group].is_slow}
    directory = options.output.resolve() / options.cluster
    cluster = Cluster(directory, options.image, options.image_binary, options.cluster == "ipv6", slow_namespaces)
    cluster.images.tag(f"quorate:{scenarios.NEXT_TAG}")

    pool = concurrent.futures.ThreadPoolExecutor(options.jobs)
    results = {}
    for group, title, scenario in selected:
        if scenario is scenarios.upgrade_released:
            scenario = functools.partial(scenario, commit=options.released_commit, binary=options.released_binary)
        results[f"{group}/{title}"] = pool.submit(run_scenario, cluster, group, title, scenario)
        time.sleep(STAGGER_SECONDS)

    if failed := [name for name, result in results.items() if not result.result()]:
        print(f"failed: {' '.join(failed)}")
        return 1
    shutil.rmtree(directory / "volumes", ignore_errors=True)
    return 0


def run_scenario(cluster, group_name, title, scenario):
    """Returns whether the scenario passed. A failed one leaves its volumes."""
    group = GROUPS[group_name]
    started = time.monotonic()
    namespace = cluster.namespace(f"{group_name}-{title}", group.helm)
    release = Release(namespace, group.product, group.is_secure)

    details = ""
    try:
        scenario(release)
        cluster.check()
    except Exception:
        details = f"\n{traceback.format_exc()}logs: {namespace.directory}\n"
        namespace.event(details + namespace.kubectl("get", "pods,pvc,events", check=False)[1])

    verdict = f"FAILED{details}" if details else f"ok  {'; '.join(release.notes)}"
    print(f"{group_name + '/' + title:<28} {time.monotonic() - started:4.0f} s  {verdict}".rstrip(), flush=True)
    release.stop_writers()
    namespace.clear(keeps_volumes=bool(details))
    return not details


if __name__ == "__main__":
    # Exit at once on Ctrl-C, without waiting for the running scenarios.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    status = main()
    sys.stdout.flush()
    # The harness's threads never end, and would fail while the interpreter shuts down.
    os._exit(status)
