//! Writes the OCI image layout: <https://github.com/opencontainers/image-spec>.
//!
//! ```text
//!   index.json ──▶ manifest ──▶ configuration, layers       blobs named by their SHA-256
//!   manifest.json                                           legacy manifest for pre-OCI engines
//! ```
//!
//! In the multi-architecture image, `index.json` refers to a second index, which lists a manifest
//! for each architecture.

use super::{Release, empty_dir, write as write_file};
use crate::shell::{read, run};
use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A reference to a content-addressed blob.
struct Blob {
    digest: String,
    size: u64,
}

impl Blob {
    fn descriptor(&self, kind: &str) -> Value {
        json!({ "mediaType": format!("application/vnd.oci.image.{kind}"), "digest": format!("sha256:{}", self.digest), "size": self.size })
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.digest)
    }
}

pub(super) fn write(
    release: &Release,
    layers: &[PathBuf],
    packages: &str,
    archive: &Path,
) -> Result<()> {
    let dir = empty_dir("layout")?;
    super::create_dir(&dir.join("blobs/sha256"))?;
    let diff_ids: Vec<String> =
        layers.iter().map(|layer| sha256(layer)).collect::<Result<_, _>>()?;
    let layers: Vec<Blob> =
        layers.iter().map(|layer| add_layer(&dir, layer)).collect::<Result<_, _>>()?;
    let config = add_json(&dir, &configuration(release, &diff_ids, packages)?)?;
    let layer_descriptors: Vec<Value> =
        layers.iter().map(|layer| layer.descriptor("layer.v1.tar+gzip")).collect();
    let manifest = add_json(
        &dir,
        &json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": config.descriptor("config.v1+json"),
            "layers": layer_descriptors,
        }),
    )?;
    let mut descriptor = manifest.descriptor("manifest.v1+json");
    descriptor["platform"] = json!({ "architecture": release.architecture.name(), "os": "linux" });
    let paths: Vec<String> = layers.iter().map(Blob::path).collect();
    let legacy_manifest =
        json!([{ "Config": config.path(), "RepoTags": [name(release)], "Layers": paths }]);
    write_file(&dir.join("manifest.json"), legacy_manifest.to_string())?;
    pack(release, &dir, descriptor, archive)
}

/// Writes one image with the manifests of all `images`.
pub(super) fn combine(release: &Release, images: &[PathBuf], archive: &Path) -> Result<()> {
    let dir = empty_dir("layout")?;
    let mut manifests = Vec::new();
    for image in images {
        let mut descriptor = unpack(image, &dir)?;
        descriptor.as_object_mut().and_then(|fields| fields.remove("annotations"));
        manifests.push(descriptor);
    }
    // The legacy format has one image per name.
    fs::remove_file(dir.join("manifest.json")).context("cannot remove manifest.json")?;
    pack(release, &dir, add_json(&dir, &index(&manifests))?.descriptor("index.v1+json"), archive)
}

/// Extracts an image into `dir`, and returns the descriptor of its manifest.
pub(super) fn unpack(image: &Path, dir: &Path) -> Result<Value> {
    extract(image, dir)?;
    let index = fs::read_to_string(dir.join("index.json")).context("cannot read index.json")?;
    let index: Value = serde_json::from_str(&index).context("index.json")?;
    Ok(index["manifests"][0].clone())
}

pub(super) fn extract(archive: &Path, dir: &Path) -> Result<()> {
    run(Command::new("tar").arg("--extract").arg("--file").arg(archive).arg("--directory").arg(dir))
}

/// Archives the layout in `dir`, with the release's name on `descriptor`.
fn pack(release: &Release, dir: &Path, mut descriptor: Value, archive: &Path) -> Result<()> {
    descriptor["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/{}", name(release)),
        "org.opencontainers.image.ref.name": release.version,
    });
    write_file(&dir.join("index.json"), index(&[descriptor]).to_string())?;
    write_file(&dir.join("oci-layout"), json!({ "imageLayoutVersion": "1.0.0" }).to_string())?;
    let mut tar = Command::new("tar");
    tar.args([
        "--create",
        "--sort=name",
        "--format=ustar",
        "--owner=root:0",
        "--group=root:0",
        "--mode=u+rw,go=rX",
    ]);
    tar.arg(format!("--mtime=@{}", release.time))
        .arg("--file")
        .arg(archive)
        .arg("--directory")
        .arg(dir);
    run(tar.args(super::root::names(dir)?).env("LC_ALL", "C"))
}

fn name(release: &Release) -> String {
    format!("quorate:{}", release.version)
}

fn index(manifests: &[Value]) -> Value {
    json!({ "schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests })
}

/// Returns the image configuration. It matches the official images, so deployments only need to
/// change the image name.
fn configuration(release: &Release, diff_ids: &[String], packages: &str) -> Result<Value> {
    let date = release.date("+%Y-%m-%dT%H:%M:%SZ")?;
    let diff_ids: Vec<String> = diff_ids.iter().map(|digest| format!("sha256:{digest}")).collect();
    let ports = [2379, 2380, 2181, 2888, 3888, 8080].map(|port| (format!("{port}/tcp"), json!({})));
    let volumes = ["/data", "/datalog", "/logs"].map(|dir| (dir.to_owned(), json!({})));
    let history = |created_by: &str| json!({ "created": date, "created_by": created_by });
    Ok(json!({
        "architecture": release.architecture.name(),
        "os": "linux",
        "created": date,
        "config": {
            "Entrypoint": ["/docker-entrypoint.sh"],
            "Env": [
                "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
                "ZOO_CONF_DIR=/conf",
                "ZOO_DATA_DIR=/data",
                "ZOO_DATA_LOG_DIR=/datalog",
                "ZOO_LOG_DIR=/logs",
                "ZOO_TICK_TIME=2000",
                "ZOO_INIT_LIMIT=5",
                "ZOO_SYNC_LIMIT=2",
                "ZOO_AUTOPURGE_PURGEINTERVAL=0",
                "ZOO_AUTOPURGE_SNAPRETAINCOUNT=3",
                "ZOO_MAX_CLIENT_CNXNS=60",
                "ZOO_STANDALONE_ENABLED=true",
                "ZOO_ADMINSERVER_ENABLED=true",
                "ZOOCFGDIR=/conf",
            ],
            "ExposedPorts": Value::Object(ports.into_iter().collect()),
            "Labels": {
                "org.opencontainers.image.description": "One binary that replaces etcd and ZooKeeper",
                "org.opencontainers.image.licenses": "Apache-2.0",
                "org.opencontainers.image.title": "quorate",
                "org.opencontainers.image.version": release.version,
                // Debian package versions, for looking up their bugs or sources.
                "packages": packages,
            },
            "Volumes": Value::Object(volumes.into_iter().collect()),
            "WorkingDir": "/var/lib/etcd",
        },
        "rootfs": { "type": "layers", "diff_ids": diff_ids },
        "history": [history("Debian packages"), history("quorate")],
    }))
}

/// Compresses a layer and adds it as a blob.
fn add_layer(dir: &Path, layer: &Path) -> Result<Blob> {
    run(Command::new("gzip").args(["--best", "--no-name", "--force", "--keep"]).arg(layer))?;
    add_blob(dir, &layer.with_extension("tar.gz"))
}

/// Adds a JSON document as a blob.
fn add_json(dir: &Path, text: &Value) -> Result<Blob> {
    let path = dir.join("new.json");
    write_file(&path, text.to_string())?;
    add_blob(dir, &path)
}

fn add_blob(dir: &Path, file: &Path) -> Result<Blob> {
    let size = fs::metadata(file).with_context(|| format!("cannot stat {}", file.display()))?.len();
    let blob = Blob { digest: sha256(file)?, size };
    fs::rename(file, dir.join(blob.path()))
        .with_context(|| format!("cannot move {}", file.display()))?;
    Ok(blob)
}

fn sha256(file: &Path) -> Result<String> {
    let line = read(Command::new("sha256sum").arg(file))?;
    line.split_whitespace()
        .next()
        .map(str::to_owned)
        .with_context(|| format!("sha256sum printed no digest for {}", file.display()))
}
