"""The scenarios. Each gets a `Release` that is not installed yet, in a namespace of its own."""

import contextlib
import dataclasses
import json
import socket
import time

from clients import Credentials
from harness.kubelet import ZONES
from release import WAIT, Release

# Time for which a cluster is observed where it must not act: several times the delays of DNS and of the pods' polling.
OBSERVATION_SECONDS = 15


def install(release):
    """The default values give three members in three zones, and `helm test` tells a healthy release from a degraded one."""
    namespace = release.namespace
    release.install()
    assert len({namespace.pod(pod)["spec"]["nodeName"] for pod in release.pods()}) == len(ZONES), "the pods share a zone"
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
    release.crash(release.pods()[2])
    status, output = namespace.helm("test", release.name, "--timeout=2m", check=False)
    assert status != 0 and namespace.container(f"{release.fullname}-test").exit_code, f"a dead member passes the test:\n{output}"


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
        namespace.wait("the other pods to be deleted", lambda size=size: not any(release.uids(release.pods(5)[size:])))
    release.test()
    namespace.helm("rollback", release.name, *WAIT)
    release.values["replicaCount"] = 1
    release.verify()


def upgrade(release):
    """A rolling upgrade replaces every pod, and no request fails at the other members."""
    release.install()
    members, uids, started = release.members(), release.uids(release.pods()), time.monotonic()
    release.upgrade(image={"tag": "next"})
    release.verify()
    assert not set(uids) & set(release.uids(release.pods())), "the upgrade did not replace every pod"
    assert release.members() == members, "the upgrade changed the membership"
    assert_no_failure(release, started)


def evict(release):
    """The last pod is evicted and cannot be scheduled, which looks like a scale-down in DNS. It stays a member."""
    namespace = release.namespace
    release.install()
    members, (first, _, last), started = release.members(), release.pods(), time.monotonic()
    old = release.uids([last])
    with cordoned(namespace):
        namespace.wait("the eviction", lambda: namespace.evict(last))
        namespace.wait("a pending pod", lambda: release.uids([last]) not in [old, [None]])
        assert not namespace.evict(first), "the disruption budget allows a second eviction"
        observe(release, lambda: release.members() == members, "the membership changed while a pod was away")
    release.verify()
    assert release.members() == members, "the evicted pod returned as another member"
    assert_no_failure(release, started)


def restart_two(release):
    """Two pods are replaced at once. Measures how long the stale DNS records keep them from forming a quorum."""
    namespace = release.namespace
    release.install()
    survivor, *replaced = release.pods()
    old = release.uids(replaced)
    release.crash(*replaced)
    crashed = time.monotonic()
    namespace.kubectl("delete", "pods", *replaced, "--wait=false")
    namespace.wait("new pods", lambda: all(new not in [None, *old] for new in release.uids(replaced)))
    started = time.monotonic()
    namespace.wait("a write", lambda: any(write.target == survivor for write in release.writers.since(started)))
    release.note = f"no writes for {time.monotonic() - crashed:.0f} s"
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
    namespace.wait("the logs to name the procedure", lambda: all(names_procedure(namespace.logs(pod)) for pod in lost))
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
    namespace.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "archive"}, "spec": spec})
    release.install(backup={"url": "/backup/first", "existingClaim": "archive"})
    # The first writes are in the base snapshot, and the later ones in segments.
    wait_for_archive(release, "/backup/first")
    release.writers.wait_for_progress()
    release.writers.stop()
    wait_for_archive(release, "/backup/first")
    release.crash(*release.pods())
    release.uninstall()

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
    uids, started = release.uids(release.pods()), time.monotonic()
    old, new = release.authority, release.new_authority()
    both = new.directory / "both.crt"
    both.write_bytes(old.cert.read_bytes() + new.cert.read_bytes())
    release.credentials = original = dataclasses.replace(release.credentials, ca=both)
    cert, key = new.issue("client")
    ports = [release.client_port, 2380 if release.product == "etcd" else 3888, 2390]
    for issuer, trusted in [(old, [old, new]), (new, [old, new]), (new, [new])]:
        certificate = release.store_certificate(issuer, trusted)
        for pod, port in [(pod, port) for pod in release.pods() for port in ports]:
            release.retry(f"the new certificate at {pod}:{port}", lambda it=(pod, port, certificate): presents(release, *it))
        release.credentials = dataclasses.replace(original, cert=cert, key=key)
    assert not accepts(release, original), "the retired CA is still trusted"
    release.verify()
    assert release.uids(release.pods()) == uids, "a pod was replaced"
    assert_no_failure(release, started)
    release.lose_volumes(release.leader())
    release.verify()
    release.test()


def accepts(release, credentials):
    try:
        release.request(release.pods()[0], "write", f"probe{time.time_ns()}", credentials=credentials)
    except Exception as error:
        release.namespace.event(f"rejected: {' '.join(repr(error).split())[:200]}")
        return False
    return True


def open_ports(release, ports):
    """Returns the ports of the leader to which a pod outside the release can connect."""
    namespace, host = release.namespace, release.host(release.leader())
    script = f"for port in {' '.join(map(str, ports))}; do nc -z -w 3 {host} $port 2>/dev/null && echo $port & done; wait"
    security = {"runAsNonRoot": True, "runAsUser": 1000, "seccompProfile": {"type": "RuntimeDefault"}}
    security |= {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    container = {"name": "nc", "image": "quorate", "command": ["bash", "-c", script], "securityContext": security}
    spec = {"restartPolicy": "Never", "containers": [container]}
    namespace.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "outsider"}, "spec": spec})
    namespace.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=2m", "pod/outsider")
    return [int(port) for port in namespace.logs("outsider").split()]


def presents(release, pod, port, certificate):
    with release.credentials.wrap(socket.create_connection((release.address(pod), port), 5), release.host(pod)) as stream:
        return stream.getpeercert(binary_form=True) == certificate


def assert_no_failure(release, started):
    failures = [failure for failure in release.writers.failures if failure.time >= started]
    assert not failures, f"{len(failures)} requests failed at ready pods: {failures[:5]}"
    # The writers excuse an unready pod.
    unready = [pod.name for pod in release.namespace.history() if any(lapse >= started for lapse in pod.containers[0].lapses)]
    assert not unready, f"{unready} became unready"
    writes = [write for write in release.writers.since(started) if write.is_at_ready_pod]
    release.note = f"no failure in {len(writes)} writes, slowest {max(it.finished - it.started for it in writes):.2f} s"


@contextlib.contextmanager
def cordoned(namespace):
    nodes = [f"node-{zone}" for zone in ZONES]
    namespace.kubectl("cordon", *nodes)
    try:
        yield
    finally:
        namespace.kubectl("uncordon", *nodes)


def observe(release, invariant, message):
    deadline = time.monotonic() + OBSERVATION_SECONDS
    while time.monotonic() < deadline:
        assert invariant(), message
        release.namespace.cluster.check()
        time.sleep(1)


def wait_for_archive(release, url):
    """Waits until the archive has all writes that have been acknowledged so far."""
    position = max(write.position for write in release.writers.writes)

    def is_archived():
        status, output = release.namespace.exec(release.pods()[0], "quorate", "backup", "list", url, "--json", check=False)
        ends = [item["to"] for item in json.loads(output)["ranges"]] if status == 0 else []
        return any(int(str(end.get("revision") or end["zxid"]), 0) >= position for end in ends)

    release.namespace.wait(f"position {position} in {url}", is_archived, timeout=90)
