//! `snapshot save` and `snapshot status`.

use super::Context;
use crate::connection::endpoint::DEFAULT_ENDPOINT;
use crate::connection::{Client, DEADLINE_EXCEEDED, Session, describe};
use crate::error::{Error, ErrorKind, Result};
use crate::output;
use bytes::Bytes;
use cli::dev_endpoints::{Product, endpoints_file_path, read_dev};
use cli::progress::{Progress, with_progress};
use etcd_migrate::snapshot_status::snapshot_status;
use etcd_wire::grpc::{SERIALIZABLE_SNAPSHOT, Streaming};
use etcd_wire::pb::etcdserverpb::{SnapshotRequest, SnapshotResponse, StatusRequest};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tls::crypto::Sha256;
use tonic::Request;
use tonic::metadata::MetadataValue;

/// Timeout for the start of the transfer.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Timeout for asking the member whether it has a leader.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn status(ctx: &Context, path: &Path) -> Result {
    ctx.printer.snapshot_status(
        &with_progress("verifying the snapshot", || snapshot_status(path))
            .map_err(Error::failed)?,
    )
}

/// Saves a snapshot from the first member that responds, preferably one that has a leader.
pub(super) async fn save(ctx: &Context, path: &Path, is_serializable: bool) -> Result {
    let mut args = ctx.connection.clone();
    // Backups run unattended, so a development cluster must not take the place of a real member.
    if !ctx.is_etcdctl()
        && args.endpoints.iter().all(String::is_empty)
        && dev_cluster_shadows_default_endpoint()
    {
        args.endpoints = vec![DEFAULT_ENDPOINT.to_owned()];
    }
    let mut client = Client::new(&args, ctx.policy.for_streams())?;
    client.policy.check_leader = false;
    if ctx.is_etcdctl() {
        client.policy.timeout = client.policy.timeout.max(client.policy.connect_timeout);
    }
    let saved = tokio::time::timeout(
        ctx.policy.transfer_timeout.unwrap_or(Duration::MAX),
        transfer(client, path, is_serializable),
    )
    .await;
    let saved = saved.unwrap_or_else(|_| Err(Error::failed(DEADLINE_EXCEEDED)));
    let version = saved.map_err(|error| Error { kind: ErrorKind::Interrupted, ..error })?;
    if ctx.is_quorate_json() {
        return output::write(format!(
            "{}\n",
            serde_json::json!({ "path": path.display().to_string(), "version": version })
        ));
    }
    let version = if ctx.is_etcdctl() && !version.is_empty() {
        format!("Server version {version}\n")
    } else {
        String::new()
    };
    output::write(
        [b"Snapshot saved at ", path.as_os_str().as_encoded_bytes(), b"\n", version.as_bytes()]
            .concat(),
    )
}

/// Returns the storage version of the snapshot.
async fn transfer(mut client: Client, path: &Path, is_serializable: bool) -> Result<String> {
    client.connect().await?;
    let _progress = Progress::start("saving a snapshot");
    // A member may take long to prepare a large snapshot.
    client.policy.timeout = client.policy.timeout.max(PREPARE_TIMEOUT);
    client.policy.retry_unreachable = false;
    let chunks = client
        .read(async |rpc: Session| rpc.maintenance().snapshot(request(is_serializable)).await)
        .await?;
    let saved = save_atomically(chunks, path).await;
    if saved.is_ok() {
        warn_without_leader(&client).await;
    }
    saved.map_err(|error| {
        Error::failed(format!("cannot save a snapshot to {}: {error}", path.display()))
    })
}

/// Go members send their local state too.
async fn warn_without_leader(client: &Client) {
    let status = client.read(async |rpc: Session| rpc.maintenance().status(StatusRequest {}).await);
    if let Ok(Ok(status)) = tokio::time::timeout(STATUS_TIMEOUT, status).await
        && status.leader == 0
    {
        eprintln!(
            "Warning: the member has no leader, so the snapshot may lack writes that other members \
             have acknowledged."
        );
    }
}

fn request(is_serializable: bool) -> Request<SnapshotRequest> {
    let mut request = Request::new(SnapshotRequest {});
    if is_serializable {
        request.metadata_mut().insert(SERIALIZABLE_SNAPSHOT, MetadataValue::from_static("true"));
    }
    request
}

fn dev_cluster_shadows_default_endpoint() -> bool {
    read_dev(&endpoints_file_path(Product::Etcd))
        .is_some_and(|dev| !dev.listens_at(DEFAULT_ENDPOINT))
        && DEFAULT_ENDPOINT.parse().is_ok_and(|address| {
            TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok()
        })
}

async fn save_atomically(chunks: Streaming<SnapshotResponse>, path: &Path) -> io::Result<String> {
    let mut partial = path.as_os_str().to_owned();
    partial.push(".part");
    // A file that was left behind would keep its mode. If its removal fails, so does the creation.
    let _ = fs::remove_file(&partial);
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
    let partial = PartialFile(partial.into());
    let version = download(chunks, file).await?;
    fs::rename(&partial.0, path)?;
    let directory =
        path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all().map(|()| version)
}

/// Deletes the file of a transfer that failed or timed out.
struct PartialFile(PathBuf);

impl Drop for PartialFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// Writes, verifies and syncs the snapshot. Its last chunk is the SHA-256 of all previous chunks.
async fn download(mut chunks: Streaming<SnapshotResponse>, mut file: File) -> io::Result<String> {
    let interrupted =
        |status| io::Error::other(format!("the snapshot transfer failed: {}", describe(&status)));
    let mut version = String::new();
    let mut checksum = Sha256::new();
    let mut last = Bytes::new();
    while let Some(chunk) = chunks.message().await.map_err(interrupted)? {
        checksum.update(&last);
        last = chunk.blob;
        version = chunk.version;
        file.write_all(&last)?;
    }
    if checksum.finish()[..] != last[..] {
        return Err(io::Error::other("the snapshot does not match its checksum; try again"));
    }
    file.sync_all().map(|()| version)
}
