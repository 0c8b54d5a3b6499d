"""Adopts a Bitnami release and goes back, with the commands and values of docs/kubernetes.md.

bitnami_release/ re-enacts Bitnami's charts and the scripts of their images. Its pods run real Go etcd and Java ZooKeeper.
"""

import contextlib
import itertools
import re
import subprocess
import time
import urllib.request
from pathlib import Path

from clients import TIMEOUT, Credentials
from harness.programs import PEERS, ROOT
from release import CHART, WAIT
from writers import Writers

ORIGINAL = Path(__file__).with_name("bitnami_release")
MANUAL = (ROOT / "docs/kubernetes.md").read_text()
PASSWORD = "secret"
QUOTA_BYTES = 4 << 30


def adopt(release):
    """Three members keep their identities and all writes through an adoption, the way back, and a second adoption."""
    original = install_original(release, 3)
    members = release.members()
    assert_rejected(release, "needs replicaCount=3", replicaCount=5)
    assert_rejected(release, "needs fullnameOverride=", fullnameOverride="other")
    assert_rejected(release, "would delete the Secret")
    with measure_pause(release, "adoption"):
        convert(release)
    with measure_pause(release, "way back"):
        go_back(release, original)
    if release.product == "zookeeper":
        disable_reconfig(release, original)
    convert(release)
    # A ZooKeeper server has no identity besides its number.
    fields = 3 if release.product == "etcd" else 2
    assert [it[:fields] for it in release.members()] == [it[:fields] for it in members], "the membership changed"
    # The adopted cluster manages its members.
    release.lose_volumes(release.pods()[1])
    release.verify()


def adopt_one(release):
    """Bitnami's default of one replica is adopted, and then grows."""
    install_original(release, 1)
    convert(release)
    release.values["replicaCount"] = 3
    upgrade(release)
    release.verify()


def adopt_old(release):
    """Before version 9, Bitnami's etcd chart had no component label. It keeps its pods, quota and history."""
    quota = {"name": "ETCD_QUOTA_BACKEND_BYTES", "value": str(QUOTA_BYTES)}
    install_original(release, 3, omitComponent=True, extraEnvVars=[quota])
    members = release.members()
    assert_rejected(release, "needs persistence.size=8Gi", persistence={"size": "10Gi"})
    verify(release, is_quorate=False)

    with measure_pause(release, "adoption"):
        convert(release)
    assert release.members() == members, "the membership changed"

    # A later upgrade no longer sees Bitnami's StatefulSet.
    release.values["replicaCount"] = 1
    upgrade(release)
    release.wait_for_surplus_pods()
    release.verify()
    with urllib.request.urlopen(f"http://{release.address()}:{release.client_port}/metrics", timeout=TIMEOUT) as response:
        reported = re.search(rb"^etcd_server_quota_backend_bytes (\S+)", response.read(), re.MULTILINE)[1]
    assert float(reported) == QUOTA_BYTES, f"the quota has changed to {reported.decode()}"
    variables = release.namespace.pod(release.pods()[0])["spec"]["containers"][0]["env"]
    assert {"name": "ETCD_AUTO_COMPACTION_RETENTION", "value": "0"} in variables, "the adoption has turned compaction on"


def install_original(release, size, **values):
    """Returns the values of the original release."""
    namespace = release.namespace
    load_image(namespace.cluster.images, release.product)
    if release.product == "etcd":
        key = subprocess.run(["openssl", "genrsa", "2048"], capture_output=True, text=True, check=True).stdout
        secrets = {"": {"etcd-root-password": PASSWORD}, "-jwt-token": {"jwt-token.pem": key}}
    else:
        secrets = {
            "-client-auth": dict.fromkeys(["client-password", "server-password"], PASSWORD),
            "-quorum-auth": dict.fromkeys(["quorum-learner-password", "quorum-server-password"], "other"),
        }
    original = {"product": release.product, "replicaCount": size, "secrets": secrets} | values
    namespace.helm("install", release.name, ORIGINAL, *WAIT, values=original)
    release.values["replicaCount"] = size
    release.credentials = Credentials(user="root" if release.product == "etcd" else "app", password=PASSWORD)
    # Bitnami's scripts take these steps in the first pod.
    if release.product == "etcd":
        for command in [f"user add root:{PASSWORD}", "user grant-role root root", "auth enable"]:
            namespace.exec(release.pods()[0], "/peers/etcdctl", *command.split())
    else:
        client = release.retry("a session", lambda: release.connect(release.pods()[0]))
        from kazoo.security import make_acl

        for path in ["/", "/zookeeper", "/zookeeper/quota"]:
            client.client.set_acls(path, [make_acl("sasl", "app", all=True)])
        client.close()
    release.writers = Writers(release)
    verify(release, is_quorate=False)
    return original


def load_image(images, product):
    script = ORIGINAL / f"{product}.sh"
    files = {"/run.sh": script, f"/opt/bitnami/scripts/{product}/healthcheck.sh": script}
    if product == "etcd":
        files |= {f"/peers/{name}": PEERS / f"{name}-3.5.16/{name}" for name in ["etcd", "etcdctl"]}
    else:
        java = PEERS / "java"
        zookeeper = PEERS / "zookeeper-3.9.3"
        paths = [java / "bin/java", *java.glob("conf/**/*"), *java.glob("lib/**/*")]
        files |= {f"/peers/java/{path.relative_to(java)}": path for path in paths if path.is_file()}
        for name in ["classpath", *(zookeeper / "classpath").read_text().split()]:
            files[f"/peers/zookeeper/{name}"] = zookeeper / name
        files |= images.missing_libraries(java / "bin/java", java / "lib/server/libjvm.so")
    images.derive(f"bitnami/{product}:1", files, entrypoint=["/run.sh"])


def assert_rejected(release, expected, **values):
    before = specifications(release)
    status, output = upgrade(release, check=False, **values)
    assert status != 0 and expected in output, f"the upgrade with {values} was not rejected:\n{output}"
    assert specifications(release) == before, f"the rejected upgrade with {values} changed the release"


def specifications(release):
    kinds = "statefulsets,services,configmaps,secrets,networkpolicies,poddisruptionbudgets"
    return release.namespace.kubectl("get", kinds, "--output=jsonpath={range .items[*]}{.metadata.name}{.spec}{.data}{end}")


def convert(release):
    command = re.search(r"kubectl (annotate .*)", MANUAL)[1].replace("=store", f"={release.name}")
    release.namespace.kubectl(*command.replace("=etcd", f"={release.product}").split())
    upgrade(release)
    verify(release, is_quorate=True)
    release.test()


def upgrade(release, check=True, **values):
    manual = values_file(release, "rbac:" if release.product == "etcd" else "quorum:")
    arguments = ["upgrade", release.name, CHART, "--values", manual, "--reset-values", *WAIT]
    return release.namespace.helm(*arguments, values=release.values | values, check=check)


def go_back(release, original):
    namespace, is_etcd = release.namespace, release.product == "etcd"
    additions = values_file(release, "initContainers:" if is_etcd else "ZOO_RECONFIG_ENABLED")
    namespace.helm("upgrade", release.name, ORIGINAL, "--values", additions, "--reset-values", *WAIT, values=original)
    namespace.kubectl("delete", "configmap", f"{release.fullname}-size")
    verify(release, is_quorate=False)
    for pod in [] if is_etcd else release.pods():
        namespace.exec(pod, *re.search(r"kubectl exec \S+ -- (rm .*)", MANUAL)[1].split())
    # A later restart must work too. For etcd, it must not convert the volume again.
    restart(release, release.pods()[:1])


def disable_reconfig(release, original):
    release.namespace.helm("upgrade", release.name, ORIGINAL, "--reset-values", values=original)
    restart(release, release.pods())


def restart(release, pods):
    old = release.uids(pods)
    release.namespace.kubectl("delete", "pod", "--ignore-not-found", *pods)
    release.namespace.wait("new pods", lambda: all(uid not in [None, *old] for uid in release.uids(pods)))
    verify(release, is_quorate=False)


def values_file(release, marker):
    """Writes the manual's YAML block that contains `marker`."""
    (block,) = [block for block in re.findall(r"```yaml\n(.*?)```", MANUAL, re.DOTALL) if marker in block]
    path = release.namespace.directory / "manual.yaml"
    block = re.sub(r"registry.example/\S+", release.namespace.cluster.images.name, block)
    path.write_text(block.replace("store-", f"{release.name}-"))
    return path


def verify(release, is_quorate):
    namespace = release.namespace
    namespace.kubectl("rollout", "status", f"statefulset/{release.fullname}", "--timeout=10m")
    namespace.wait_ready(*release.pods())
    images = [namespace.pod(pod)["spec"]["containers"][0]["image"] for pod in release.pods()]
    assert all(("bitnami" not in image) == is_quorate for image in images), f"unexpected images {images}"
    release.writers.wait_for_progress()
    names = release.acknowledged()
    for pod in release.pods():
        lost = sorted(names - release.retry(f"the data of {pod}", lambda pod=pod: [release.request(pod, "read")])[0])
        assert not lost, f"{pod} lacks {len(lost)} of {len(names)} acknowledged writes: {lost[:10]}"


@contextlib.contextmanager
def measure_pause(release, step):
    """Reports the longest time without an acknowledged write."""
    started = time.monotonic()
    yield
    times = sorted(write.finished for write in release.writers.since(started))
    pause = max(later - earlier for earlier, later in itertools.pairwise(times))
    release.notes.append(f"{step} paused writes for {pause:.1f} s")
