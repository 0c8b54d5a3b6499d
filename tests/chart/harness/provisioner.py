"""The default storage class. Each volume is a local volume in a directory of its own."""

import shutil
import time

NAME = "quorate.test/directory"
ANY_NODE = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}


class Provisioner:
    def __init__(self, cluster):
        self.cluster = cluster
        self.directory = cluster.directory / "volumes"
        self.directory.mkdir()
        self.claims = cluster.informer("/api/v1/persistentvolumeclaims")
        self.volumes = cluster.informer("/api/v1/persistentvolumes")

        metadata = {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        cluster.api.create("/apis/storage.k8s.io/v1/storageclasses", {"metadata": metadata, "provisioner": NAME})
        cluster.spawn(self.run)

    def run(self):
        provisioned = set()
        while True:
            for claim in self.claims.all():
                is_unbound = claim["spec"].get("storageClassName") == "standard" and not claim["spec"].get("volumeName")
                if is_unbound and claim["metadata"]["uid"] not in provisioned:
                    provisioned.add(claim["metadata"]["uid"])
                    self.provision(claim)
            for volume in self.volumes.all():
                if volume["status"].get("phase") == "Released" and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
                    name = volume["metadata"]["name"]
                    self.cluster.api.request("DELETE", f"/api/v1/persistentvolumes/{name}", tolerate=[404])
                    shutil.rmtree(self.directory / name, ignore_errors=True)
            time.sleep(0.5)

    def provision(self, claim):
        name = f"pvc-{claim['metadata']['uid']}"
        path = self.directory / name
        path.mkdir()
        if is_shared(claim):
            # As an NFS provisioner does, because the kubelet does not apply fsGroup to a shared volume.
            path.chmod(0o777)
        else:
            # As on a new ext4 file system.
            (path / "lost+found").mkdir(mode=0o700)

        spec = {
            "capacity": claim["spec"]["resources"]["requests"],
            "accessModes": claim["spec"]["accessModes"],
            "storageClassName": "standard",
            "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": {key: claim["metadata"][key] for key in ["namespace", "name", "uid"]},
            "hostPath" if is_shared(claim) else "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [ANY_NODE]}},
        }
        metadata = {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": NAME}}
        self.cluster.api.create("/api/v1/persistentvolumes", {"metadata": metadata, "spec": spec})


def is_shared(claim):
    return "ReadWriteMany" in claim["spec"]["accessModes"]
