"""Loads images into containerd: the one that xtask builds, and others that add a layer to it."""

import hashlib
import json
import re
import tarfile
import tempfile
import threading
from pathlib import Path

from .programs import CONTAINERD, run

CTR = [CONTAINERD / "bin/ctr", "--namespace=k8s.io", "images"]


class Images:
    def __init__(self, archive, binary):
        """`archive` is the image of `binary`."""
        self.lock = threading.Lock()
        self.loaded = set()
        self.directory = Path(tempfile.mkdtemp(dir="/var/lib"))
        run("tar", "--extract", "--file", archive, "--directory", self.directory)
        (self.manifest,) = json.loads((self.directory / "manifest.json").read_text())
        (self.name,) = self.manifest["RepoTags"]
        debian_files = run("tar", "--list", "--file", self.directory / self.manifest["Layers"][0])
        self.file_names = {Path(path).name for path in debian_files.splitlines()}

        run(*CTR, "import", archive)
        # Unlike a release, a development build may link the host's OpenSSL.
        if libraries := self.missing_libraries(binary):
            self.derive(self.name, libraries)

    def tag(self, name):
        """Gives the image under test another name."""
        run(*CTR, "tag", f"docker.io/library/{self.name}", f"docker.io/library/{name}")

    def derive(self, name, files, entrypoint=None):
        """Loads an image with more files, once. `files` maps paths in the image to paths on the host."""
        with self.lock:
            if name in self.loaded:
                return

            layer = self.directory / "layer.tar"
            with tarfile.open(layer, "w", dereference=True) as tar:
                for target, source in files.items():
                    tar.add(source, target, filter=make_public)

            config = json.loads((self.directory / self.manifest["Config"]).read_text())
            config["rootfs"]["diff_ids"].append(f"sha256:{hashlib.sha256(layer.read_bytes()).hexdigest()}")
            config["history"].append({"created_by": name})
            if entrypoint:
                config["config"]["Entrypoint"] = entrypoint
            self.load(name, config, [*self.manifest["Layers"], layer.name])
            layer.unlink()

    def load(self, name, config, layers):
        manifest = {"Config": "config.json", "RepoTags": [name], "Layers": layers}
        (self.directory / "config.json").write_text(json.dumps(config))
        (self.directory / "manifest.json").write_text(json.dumps([manifest]))

        archive = self.directory / "image.tar"
        run("tar", "--create", "--file", archive, "--directory", self.directory, "manifest.json", "config.json", *layers)
        run(*CTR, "import", archive)
        archive.unlink()
        self.loaded.add(name)

    def missing_libraries(self, *programs):
        """Returns the host's libraries that the programs need and the image lacks, as `files` for `derive`."""
        libraries = re.findall(r"(\S+) => (/\S+)", run("ldd", *programs))
        return {f"/usr/lib/{name}": path for name, path in libraries if name not in self.file_names}


def make_public(entry):
    """Makes a file usable by the container's user, whatever the host's umask."""
    entry.mode = 0o755
    return entry
