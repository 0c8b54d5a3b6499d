"""Manages a release with `helm template | kubectl apply`, as docs/kubernetes.md describes."""

import json

from release import CHART
from writers import Writers


def apply(release):
    """Changed values apply. A scale-down keeps the quorum, with the manual's procedure and without it."""
    namespace = release.namespace
    release.writers = Writers(release)
    apply_values(release)
    uids = release.uids(release.pods())

    namespace.kubectl("patch", "configmap", f"{release.fullname}-size", "--patch", json.dumps({"data": {"size": "1"}}))
    namespace.exec(release.pods()[0], *"env -u QUORATE_POD_SIZE_FILE quorate pod wait --size 1".split())
    apply_values(release, replicaCount=1)
    assert release.uids(release.pods()) == uids[:1], "the scale-down replaced a pod"

    apply_values(release, replicaCount=3)
    uids = release.uids(release.pods())
    apply_values(release, podLabels={"changed": "true"})
    assert not set(uids) & set(release.uids(release.pods())), "the change did not replace every pod"

    apply_values(release, replicaCount=1)


def apply_values(release, **values):
    namespace = release.namespace
    release.values |= values
    namespace.apply(namespace.helm("template", release.name, CHART, "--skip-tests", values=release.values))
    namespace.kubectl("rollout", "status", f"statefulset/{release.fullname}", "--timeout=10m")
    release.wait_for_surplus_pods()
    release.verify()
