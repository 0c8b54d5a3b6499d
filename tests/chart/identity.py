"""Upgrades that a running cluster would not survive."""

from release import CHART


def reject(release):
    """Helm rejects a new name or TLS. After `helm template`, which cannot look at the cluster, the hook's Job rejects them."""
    namespace = release.namespace
    release.install()
    uids = release.uids(release.pods())
    for change in [{"fullnameOverride": "other"}, {"tls": {"enabled": True, "existingSecret": "absent"}}]:
        values = release.values | change
        status, output = namespace.helm("upgrade", release.name, CHART, values=values, check=False)
        assert status != 0 and "a running cluster cannot change" in output, f"Helm accepts {change}:\n{output}"
        status, log = run_check(release, values)
        assert status != 0 and "a running cluster cannot change" in log, f"the Job accepts {change}:\n{log}"
    status, log = run_check(release, release.values)
    assert status == 0, f"the Job rejects unchanged values:\n{log}"
    release.verify()
    assert release.uids(release.pods()) == uids, "a rejected upgrade replaced a pod"


def run_check(release, values):
    """Applies the first hook as Argo CD does. Returns the Job's exit status and log."""
    namespace = release.namespace
    known = len(namespace.history)
    namespace.apply(namespace.helm("template", release.name, CHART, "--show-only=templates/check.yaml", values=values))
    (pod,) = namespace.wait("the Job's pod", lambda: list(namespace.history.values())[known:])

    status = namespace.wait_for_exit(pod["metadata"]["name"])
    log = namespace.logs(pod["metadata"]["name"])
    namespace.kubectl("delete", "jobs", "--all")
    return status, log
