"""A pod's volumes."""

import contextlib
import os
import shutil
import stat
import time

from . import linux
from .api import byte_count
from .environment import Missing, contents, field
from .provisioner import is_shared


def create(pod, volume):
    """Returns an object with `path`, `is_read_only` and `refresh()`."""
    if "persistentVolumeClaim" in volume:
        return claimed(pod, volume["persistentVolumeClaim"])
    path = pod.directory / "volumes" / volume["name"]
    path.mkdir(parents=True, exist_ok=True)
    if "emptyDir" not in volume:
        return Projection(pod, volume, path)
    if source := volume["emptyDir"]:
        linux.mount("tmpfs", path, "tmpfs", options=f"size={byte_count(source.get('sizeLimit', '1Gi'))}")
        pod.mount_points.append(path)
    path.chmod(0o777)
    apply_fs_group(path, pod.security)
    return Directory(path, False)


def claimed(pod, source):
    claim = pod.cluster.claims.get(pod.namespace, source["claimName"])
    if claim is None or not claim["spec"].get("volumeName"):
        raise Missing(f"claim {source['claimName']} is not bound")
    path = pod.cluster.volume_path(pod.namespace, source["claimName"])
    if not is_shared(claim) and not source.get("readOnly"):
        apply_fs_group(path, pod.security, pod.security.get("fsGroupChangePolicy"))
    return Directory(path, source.get("readOnly", False))


def apply_fs_group(root, security, policy="Always"):
    if (group := security.get("fsGroup")) is None:
        return
    directory_mode = stat.S_ISGID | 0o770
    if policy == "OnRootMismatch" and root.stat().st_gid == group and root.stat().st_mode & directory_mode == directory_mode:
        return
    for path in [*root.rglob("*"), root]:
        if not path.is_symlink():
            os.chown(path, -1, group)
            path.chmod(stat.S_IMODE(path.stat().st_mode) | (directory_mode if path.is_dir() else 0o660))


class Directory:
    def __init__(self, path, is_read_only):
        self.path, self.is_read_only = path, is_read_only

    def refresh(self):
        pass


class Projection:
    """Files from API objects, in the kubelet's layout: `name -> ..data/name`, and `..data` links to the current version."""

    is_read_only = True

    def __init__(self, pod, volume, path):
        self.pod, self.path = pod, path
        kind = next(key for key in volume if key != "name")
        self.sources = volume[kind]["sources"] if kind == "projected" else [{kind: volume[kind]}]
        self.mode = volume[kind]["defaultMode"]
        self.token = self.files = None
        self.write(self.read())

    def refresh(self):
        # A volume keeps its files while the object is missing.
        with contextlib.suppress(Missing):
            self.write(self.read())

    def read(self):
        files = {}
        for kind, source in [item for entry in self.sources for item in entry.items()]:
            if kind == "serviceAccountToken":
                files[source["path"]] = (self.request_token(), self.mode)
            elif kind == "downwardAPI":
                for item in source["items"]:
                    files[item["path"]] = (field(self.pod, item["fieldRef"]["fieldPath"]).encode(), item.get("mode", self.mode))
            else:
                data = contents(self.pod, kind, source.get("secretName") or source["name"], source.get("optional"))
                for item in source.get("items") or [{"key": key, "path": key} for key in data]:
                    if item["key"] in data:
                        files[item["path"]] = (data[item["key"]], item.get("mode", self.mode))
                    elif not source.get("optional"):
                        raise Missing(f"key {item['key']} not found for volume {self.path.name}")
        return files

    def request_token(self):
        if self.token is None:
            path = f"/api/v1/namespaces/{self.pod.namespace}/serviceaccounts/{self.pod.spec['serviceAccountName']}/token"
            if not (response := self.pod.cluster.api.request("POST", path, {"spec": {}}, tolerate=[404])):
                raise Missing("the service account does not exist")
            self.token = response["status"]["token"].encode()
        return self.token

    def write(self, files):
        if files == self.files:
            return
        version, current, group = self.path / f"..{time.time_ns()}", self.path / "..data", self.pod.security.get("fsGroup")
        version.mkdir()
        for name, (data, mode) in files.items():
            path = version / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)
            path.chmod(mode if group is None else mode | 0o440)
            os.chown(path, 0, group or 0)
        previous = current.resolve() if current.is_symlink() else None
        (self.path / "..data_tmp").symlink_to(version.name)
        (self.path / "..data_tmp").rename(current)
        old, new = ({name.split("/")[0] for name in names} for names in [self.files or {}, files])
        for name in new - old:
            (self.path / name).unlink(missing_ok=True)
            (self.path / name).symlink_to(f"..data/{name}")
        for name in old - new:
            (self.path / name).unlink()
        if previous:
            shutil.rmtree(previous)
        self.files = files
