//! `snapshot save` and `snapshot status`.

use super::Context;
use crate::connection::endpoint::DEFAULT_ENDPOINT;
use crate::connection::{Client, Policy, Session, describe};
use crate::error::{Error, Result};
use crate::output;
use bytes::Bytes;
use cli::dev_endpoints::{Product, endpoints_file_path, read_dev};
use etcd_migrate::snapshot_status::snapshot_status;
use etcd_wire::pb::etcdserverpb::SnapshotRequest;
use ring::digest;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

pub(super) fn status(ctx: &Context, path: &Path) -> Result {
    ctx.printer.snapshot_status(&snapshot_status(path).map_err(Error::failed)?)
}

/// Saves a snapshot from the first member that responds, even if it has no leader. The transfer has no timeout.
pub(super) async fn save(ctx: &Context, path: &Path) -> Result {
    let mut args = ctx.connection.clone();
    // Backups run unattended, so a development cluster must not take the place of a real member.
    if args.endpoints.iter().all(String::is_empty) && dev_cluster_shadows_default_endpoint() {
        args.endpoints = vec![DEFAULT_ENDPOINT.to_owned()];
    }
    let client = Client::new(&args, Policy { keep_alive: true, ..ctx.policy })?;
    let mut failures = Vec::new();
    for endpoint in &client.endpoints {
        match client.probe(endpoint, ctx.policy.timeout).await {
            Ok((session, _)) => {
                save_atomically(&session, path)
                    .await
                    .map_err(|error| Error::failed(format!("cannot save a snapshot to {}: {error}", path.display())))?;
                return output::write(format!("Snapshot saved at {}\n", path.display()));
            }
            Err(failure) => failures.push(failure),
        }
    }
    Err(ctx.policy.unavailable(&failures))
}

fn dev_cluster_shadows_default_endpoint() -> bool {
    read_dev(&endpoints_file_path(Product::Etcd)).is_some_and(|dev| !dev.listens_at(DEFAULT_ENDPOINT))
        && DEFAULT_ENDPOINT.parse().is_ok_and(|address| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok())
}

async fn save_atomically(session: &Session, path: &Path) -> io::Result<()> {
    let mut partial = path.as_os_str().to_owned();
    partial.push(".part");
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    download(session, file).await.and_then(|()| fs::rename(&partial, path)).inspect_err(|_| drop(fs::remove_file(&partial)))?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

/// Writes, verifies and syncs the snapshot. Its last chunk is the SHA-256 of all previous chunks.
async fn download(session: &Session, mut file: File) -> io::Result<()> {
    let interrupted = |status| io::Error::other(format!("the snapshot transfer failed: {}", describe(&status)));
    let mut chunks = session.maintenance().snapshot(SnapshotRequest {}).await.map_err(interrupted)?.into_inner();
    let mut checksum = digest::Context::new(&digest::SHA256);
    let mut last = Bytes::new();
    while let Some(chunk) = chunks.message().await.map_err(interrupted)? {
        checksum.update(&last);
        last = chunk.blob;
        file.write_all(&last)?;
    }
    if checksum.finish().as_ref() != &last[..] {
        return Err(io::Error::other("the snapshot does not match its checksum; try again"));
    }
    file.sync_all()
}
