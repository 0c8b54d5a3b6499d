"""Container images."""

import dataclasses
import json
import subprocess
import tarfile
from pathlib import Path


@dataclasses.dataclass
class Image:
    """By default, the host's root file system under an overlay. `files` maps paths in the container to paths on the host."""

    root: Path = Path("/")
    files: dict = dataclasses.field(default_factory=dict)
    environment: dict = dataclasses.field(default_factory=lambda: {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"})
    entrypoint: list = dataclasses.field(default_factory=list)
    arguments: list = dataclasses.field(default_factory=list)
    directory: str = "/"
    user: int = 0


def unpack(archive, root):
    """Unpacks an OCI archive. As in CRI-O, the image's volumes are ordinary directories."""
    root.mkdir()
    with tarfile.open(archive) as tar:

        def blob(descriptor):
            return tar.extractfile("blobs/" + descriptor["digest"].replace(":", "/"))

        manifest = json.load(blob(json.load(tar.extractfile("index.json"))["manifests"][0]))
        for layer in manifest["layers"]:
            subprocess.run(["tar", "-xzp", "--numeric-owner", "-C", root], input=blob(layer).read(), check=True)
        config = json.load(blob(manifest["config"]))["config"]
    return Image(
        root=root,
        environment=dict(variable.split("=", 1) for variable in config["Env"]),
        entrypoint=config.get("Entrypoint", []),
        arguments=config.get("Cmd", []),
        directory=config.get("WorkingDir", "/"),
        user=int(config.get("User", "0").split(":")[0]),
    )


def find(images, reference):
    """Finds an image by the end of its repository name. The registry and the tag do not matter."""
    path, _, last = reference.split("@")[0].rpartition("/")
    repository = f"/{path}/{last.split(':')[0]}"
    for name in sorted(images, key=len, reverse=True):
        if repository.endswith(f"/{name}"):
            return images[name]
    raise LookupError(f"unknown image {reference}: expected one of {', '.join(images)}")
