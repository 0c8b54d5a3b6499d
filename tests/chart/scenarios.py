"""The scenarios. Each gets a `Release` that is not installed yet, in a namespace of its own."""

import collections
import contextlib
import dataclasses
import json
import socket
import time

from clients import Credentials
from harness.programs import ROOT, run
from release import CHART, WAIT, Release
from writers import NEW_CONNECTIONS, SERVICE

# Time for which a cluster is observed where it must not act: several times the delays of DNS and of the pods' polling.
OBSERVATION_SECONDS = 15
# A second tag of the image under test.
NEXT_TAG = "next"


def install(release):
    """The default values give three members, and `helm test` tells a healthy release from a degraded one."""
    namespace = release.namespace
    del release.values["resources"]
    release.install()
    release.test()
    peer_ports = [2380] if release.product == "etcd" else [2888, 3888]
    assert open_ports(release, [release.client_port, *peer_ports, 2390]) == [release.client_port], "the network policy is wrong"
    if release.is_secure:
        valid = release.credentials
        cert, key = release.new_authority().issue("client")
        for name, credentials in {
            "no TLS": Credentials(),
            "no certificate": dataclasses.replace(valid, cert=None, key=None),
            "a certificate of another CA": dataclasses.replace(valid, cert=cert, key=key),
            "no password": dataclasses.replace(valid, user=None, password=None),
            "a wrong password": dataclasses.replace(valid, password="wrong"),
        }.items():
            assert not accepts(release, credentials), f"a client with {name} can write"
    assert accepts(release, release.credentials), "a client with valid credentials cannot write"
    release.verify()

    namespace.freeze(release.pods()[2])
    status, output = namespace.helm("test", release.name, "--timeout=4m", check=False)
    assert status != 0 and namespace.wait_for_exit(f"{release.fullname}-test"), f"a dead member passes the test:\n{output}"


def spread(release):
    """The scheduler puts three members in three zones. Their nodes exist only as API objects, so the pods do not start."""
    namespace = release.namespace
    pool = f"quorate.test/{namespace.name}"
    zones = {f"{namespace.name}-{number}": zone for number, zone in enumerate("aaabbbccc")}
    for name, zone in zones.items():
        labels = {pool: "true", "kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
        spec = {"taints": [{"key": pool, "effect": "NoSchedule"}]}
        status = {"capacity": {"cpu": "16", "memory": "64Gi", "pods": "110"}}
        namespace.api.create("/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "spec": spec, "status": status})

    placement = {"nodeSelector": {pool: "true"}, "tolerations": [{"key": pool, "operator": "Exists"}]}
    namespace.helm("install", release.name, CHART, values=release.values | placement)

    def nodes():
        return [pod and pod["spec"].get("nodeName") for pod in map(namespace.pod, release.pods())]

    namespace.wait("the pods to be scheduled", lambda: all(nodes()))
    assert len({zones[node] for node in nodes()}) == 3, f"the pods share a zone: {nodes()}"


def default_deny(release):
    """In a namespace that denies all other traffic, the chart's policies admit the members, the hooks and the test."""
    spec = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    path = f"/apis/networking.k8s.io/v1/namespaces/{release.namespace.name}/networkpolicies"
    release.namespace.api.create(path, {"metadata": {"name": "deny"}, "spec": spec})

    release.install()
    assert not open_ports(release, [release.client_port]), "the namespace does not deny egress"
    release.test()

    release.upgrade(replicaCount=1)
    release.wait_for_surplus_pods()
    release.verify()


def scale(release):
    """1, 3, 5, 3 and 1 members, then 3 on the retained volumes, and a rollback to 1. No remaining pod is replaced."""
    namespace = release.namespace
    release.install(replicaCount=1)
    for size in [3, 5, 3, 1, 3]:
        remaining = release.pods(min(size, len(release.pods())))
        uids = release.uids(remaining)
        release.upgrade(replicaCount=size)
        release.verify()
        assert release.uids(remaining) == uids, f"scaling to {size} replaced a pod"
        release.wait_for_surplus_pods()
    release.test()
    namespace.helm("rollback", release.name, *WAIT)
    release.values["replicaCount"] = 1
    release.verify()


def scale_down(release):
    """5, 3 and 1 members, while the failed writes through the Service are counted."""
    release.install(replicaCount=5)
    with counting_service_failures(release):
        for size in [3, 1]:
            release.upgrade(replicaCount=size)
            release.wait_for_surplus_pods()
            release.verify()


def hibernate(release):
    """`replicaCount: 0` stops all pods. The same members return with their data."""
    release.install()
    members = release.members()
    release.upgrade(replicaCount=0)
    release.wait_for_surplus_pods()
    status, output = release.namespace.helm("upgrade", release.name, CHART, "--reuse-values", "--set=replicaCount=1", check=False)
    assert status != 0 and "was stopped with 3 members" in output, f"Helm resumes without a quorum:\n{output}"

    release.upgrade(replicaCount=3)
    release.verify()
    assert release.members() == members, "the membership changed"


def upgrade(release):
    """A rolling upgrade replaces every pod. No request fails at the other members, or through etcd's Service."""
    release.install()
    with counting_service_failures(release):
        roll(release)


def upgrade_released(release, commit, binary):
    """The latest release's chart and binary are upgraded to these. The cluster then replaces a lost member."""
    namespace = release.namespace
    images = namespace.cluster.images
    images.derive("quorate:released", {"/usr/local/bin/quorate": binary} | images.missing_libraries(binary))
    chart = namespace.directory / "released.tgz"
    run("git", "-C", ROOT, "archive", "--prefix=quorate/", f"--output={chart}", f"{commit}:{CHART.relative_to(ROOT)}")
    release.install(chart, image={"tag": "released"})

    # The released pods decide how they leave the Service.
    with counting_service_failures(release, may_fail=True):
        roll(release)
    release.test()

    release.lose_volumes(release.leader())
    release.verify()


def evict(release):
    """The last pod is evicted and cannot be scheduled, which looks like a scale-down in DNS. It stays a member."""
    namespace = release.namespace
    # Removing this label cordons the shared node for this release only.
    label = f"quorate.test/{namespace.name}"
    namespace.cluster.label_node({label: "true"})
    release.install(nodeSelector={label: "true"})
    members = release.members()
    first, _, last = release.pods()
    old = release.uids([last])

    with expecting_no_failure(release):
        namespace.cluster.label_node({label: None})
        namespace.wait("the eviction", lambda: namespace.evict(last))
        namespace.wait("a pending pod", lambda: release.uids([last]) not in [old, [None]])
        assert not namespace.evict(first), "the disruption budget allows a second eviction"
        observe(release, lambda: release.members() == members, "the membership changed while a pod was away")
        assert "nodeName" not in namespace.pod(last)["spec"], "the evicted pod was scheduled"

        namespace.cluster.label_node({label: "true"})
        release.verify()
    assert release.members() == members, "the evicted pod returned as another member"


def restart_two(release):
    """Two pods are replaced at once. Measures how long the stale DNS records keep them from forming a quorum."""
    namespace = release.namespace
    release.install()
    survivor, *replaced = release.pods()
    crashed = time.monotonic()
    release.crash(*replaced)
    started = time.monotonic()
    namespace.wait("a write", lambda: any(write.target == survivor for write in release.writers.since(started)))
    release.notes.append(f"no writes for {time.monotonic() - crashed:.0f} s")
    release.verify()


def lose_one(release):
    """A follower, pod 0 and the leader lose their volumes, one after the other."""
    release.install()
    first, *others = release.pods()
    for choose in [lambda: next(pod for pod in others if pod != release.leader()), lambda: first, release.leader]:
        release.lose_volumes(choose())
        release.verify()
    release.test()


def lose_two(release):
    """Pods 0 and 1 lose their volumes. They start no second cluster, and name the procedure, which keeps the survivor's data."""
    namespace = release.namespace
    release.install()
    (*lost, survivor), writers = release.pods(), release.writers
    kept = release.request(survivor, "read")
    release.lose_volumes(*lost)
    replaced = time.monotonic()
    procedure = "quorate pod recover"

    def names_procedure(text):
        return any(procedure in line and survivor in line for line in text.splitlines())

    namespace.wait("the new pods to start", lambda: all(namespace.pod(pod)["status"]["phase"] == "Running" for pod in lost))
    namespace.wait("the procedure in the logs", lambda: all(names_procedure(namespace.logs(pod)) for pod in lost), interval=2)
    status, output = namespace.exec(lost[0], "quorate", "pod", "status", check=False)
    assert status != 0 and names_procedure(output), f"`quorate pod status` does not name the procedure:\n{output}"
    observe(release, lambda: not any(map(namespace.is_ready, lost)), "a pod with an empty volume is ready")
    assert not writers.since(replaced), f"writes were acknowledged without a quorum: {writers.since(replaced)[:3]}"
    assert not namespace.is_ready(survivor), "the survivor is ready without a quorum"
    # The lost majority may have committed its last writes without the survivor.
    release.excused = {write.name for write in writers.writes if write.target != survivor} - kept
    namespace.exec(survivor, *procedure.split(), "--yes")
    release.verify()
    release.test()


def backup(release):
    """All pods of a release are lost. A new release starts from its continuous backup, and does not restore it a second time."""
    namespace = release.namespace
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    namespace.put("persistentvolumeclaims", "archive", spec=spec)
    release.install(backup={"url": "/backup/first", "existingClaim": "archive"})
    # The first writes are in the base snapshot, and the later ones in segments.
    wait_for_archive(release, "/backup/first")
    release.writers.wait_for_progress()
    release.writers.stop()
    wait_for_archive(release, "/backup/first")

    namespace.kubectl("delete", "statefulset", release.fullname, "--cascade=orphan")
    namespace.freeze(*release.pods())
    namespace.delete_now(*release.pods())
    namespace.helm("uninstall", release.name)
    namespace.wait("the pods to be deleted", lambda: not any(release.uids(release.pods())))

    restored = Release(namespace, release.product, release.is_secure, name="restored")
    restored.inherited = release.acknowledged()
    try:
        restored.install(backup={"url": "/backup/second", "existingClaim": "archive"}, restore={"url": "/backup/first"})
        restored.lose_volumes(restored.pods()[0])
        restored.verify()
        restored.test()
        wait_for_archive(restored, "/backup/second")
    finally:
        restored.stop_writers()


def rotate(release):
    """The certificate and then its CA are replaced in the Secret. No pod restarts, and a new member can join afterwards."""
    release.install()
    uids = release.uids(release.pods())
    old, new = release.authority, release.new_authority()
    both = new.directory / "both.crt"
    both.write_bytes(old.cert.read_bytes() + new.cert.read_bytes())
    release.credentials = original = dataclasses.replace(release.credentials, ca=both)
    cert, key = new.issue("client")
    ports = [release.client_port, 2380 if release.product == "etcd" else 3888, 2390]

    with expecting_no_failure(release):
        for issuer, trusted in [(old, [old, new]), (new, [old, new]), (new, [new])]:
            certificate = release.store_certificate(issuer, trusted)
            for pod, port in [(pod, port) for pod in release.pods() for port in ports]:
                release.retry(f"the new certificate at {pod}:{port}", lambda it=(pod, port, certificate): presents(release, *it))
            release.credentials = dataclasses.replace(original, cert=cert, key=key)
        assert not accepts(release, original), "the retired CA is still trusted"
        release.verify()
    assert release.uids(release.pods()) == uids, "a pod was replaced"

    release.lose_volumes(release.leader())
    release.verify()
    release.test()


def roll(release):
    members = release.members()
    uids = release.uids(release.pods())
    with expecting_no_failure(release):
        release.upgrade(image={"tag": NEXT_TAG})
        release.verify()

    assert not set(uids) & set(release.uids(release.pods())), "the upgrade did not replace every pod"
    assert release.members() == members, "the upgrade changed the membership"


def accepts(release, credentials):
    try:
        release.request(release.pods()[0], "write", f"probe{time.time_ns()}", credentials=credentials)
    except Exception as error:
        release.namespace.event(f"rejected: {' '.join(repr(error).split())[:200]}")
        return False
    return True


def open_ports(release, ports):
    """Returns the ports of the leader to which a pod outside the release can connect."""
    namespace, host = release.namespace, release.address(release.leader())
    image = namespace.cluster.images.name
    port_list = " ".join(map(str, ports))
    # The policies take a moment to apply to a new pod.
    script = f"sleep 3; for port in {port_list}; do nc -z -w 3 {host} $port 2>/dev/null && echo $port & done; wait"
    security = {"runAsNonRoot": True, "runAsUser": 1000, "seccompProfile": {"type": "RuntimeDefault"}}
    security |= {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    container = {"name": "nc", "image": image, "command": ["bash", "-c", script], "securityContext": security}
    spec = {"restartPolicy": "Never", "containers": [container]}
    namespace.put("pods", "outsider", spec=spec)
    assert namespace.wait_for_exit("outsider") == 0, "the port scan failed"
    return [int(port) for port in namespace.logs("outsider").split()]


def presents(release, pod, port, certificate):
    with release.credentials.wrap(socket.create_connection((release.address(pod), port), 5), release.host(pod)) as stream:
        return stream.getpeercert(binary_form=True) == certificate


@contextlib.contextmanager
def expecting_no_failure(release):
    """No request may fail at a pod that is not being deleted."""
    started = time.monotonic()
    yield

    failures = [it for it in release.writers.failures if it.time >= started and it.target in release.pods()]
    assert not failures, f"{len(failures)} requests failed at ready pods: {failures[:5]}"
    # The writers excuse an unready pod.
    unready = [pod for moment, pod in release.namespace.lapses if moment >= started and pod in release.pods()]
    assert not unready, f"{unready} became unready"

    durations = [write.finished - write.started for write in release.writers.since(started) if write.is_at_ready_pod]
    release.notes.append(f"no failure in {len(durations)} writes at ready pods, slowest {max(durations):.2f} s")


@contextlib.contextmanager
def counting_service_failures(release, may_fail=False):
    """For etcd, no write through the Service may fail. A ZooKeeper client always notices that its server stops."""
    started = time.monotonic()
    with release.writers.intensified():
        yield

    targets = [SERVICE, NEW_CONNECTIONS]
    writes = [it for it in release.writers.since(started) if it.target in targets]
    failures = [it for it in release.writers.failures if it.time >= started and it.target in targets]
    # A simple token does not survive a restart. etcd's own client authenticates again, but python-etcd3 does not.
    failures = [it for it in failures if "invalid auth token" not in it.error]

    summary = f"{len(failures)} of {len(writes) + len(failures)} writes through the Service failed"
    counts = collections.Counter((failure.target, failure.error) for failure in failures)
    assert not failures or may_fail or release.product != "etcd", f"{summary}: {counts.most_common(5)}"
    release.notes.append(summary)


def observe(release, invariant, message):
    deadline = time.monotonic() + OBSERVATION_SECONDS
    while time.monotonic() < deadline:
        assert invariant(), message
        release.namespace.cluster.check()
        time.sleep(2)


def wait_for_archive(release, url):
    """Waits until the archive has all writes that have been acknowledged so far."""
    position = max(write.position for write in release.writers.writes)

    def is_archived():
        status, output = release.namespace.exec(release.pods()[0], "quorate", "backup", "list", url, "--json", check=False)
        ends = [item["to"] for item in json.loads(output)["ranges"]] if status == 0 else []
        return any(int(str(end.get("revision") or end["zxid"]), 0) >= position for end in ends)

    release.namespace.wait(f"position {position} in {url}", is_archived, timeout=90, interval=3)
