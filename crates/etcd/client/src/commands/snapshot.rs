//! `quorate snapshot save`: saves all of a member's data to a file.

use super::actions::OutputAndExitCode;
use super::endpoints::choose_for_backup;
use super::login::{Channel, EndpointsWithCredentials};
use super::reach::{ClientError, lasting_channel, said, status_at};
use crate::args;
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::SnapshotRequest;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use ring::digest::{Context, SHA256};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// How long the checksum is that comes last.
const CHECKSUM_BYTES: usize = 32;

/// Asks the first member that answers. Saving may take as long as it needs.
pub(super) async fn save(options: &args::SnapshotSaveArgs) -> Result<OutputAndExitCode, ClientError> {
    let patience = options.client.timeout;
    let mut attempts = Vec::new();
    let endpoints = choose_for_backup(&options.client.endpoints, &options.client.tls).map_err(ClientError::Usage)?;
    let members = EndpointsWithCredentials::new(endpoints, &options.client.login)?;
    for member in members.iter() {
        let reached = async {
            let channel = members.logged_in(lasting_channel(member, patience).await, patience).await?;
            status_at(&channel, patience).await.map(|_| channel)
        };
        match reached.await {
            Ok(channel) => {
                save_from(channel, &options.file).await?;
                return Ok(OutputAndExitCode::new(format!("Snapshot saved at {}\n", options.file.display())));
            }
            Err(why) => attempts.push((member.url.clone(), member.why(why))),
        }
    }
    Err(ClientError::Nobody(attempts))
}

async fn save_from(channel: Channel, path: &Path) -> Result<(), ClientError> {
    let mut file = PartialFile::create(path).map_err(|error| cannot_write(path, &error))?;
    let ended = |status| ClientError::Ended(format!("the snapshot ended before it was whole: {}", said(&status)));
    let mut pieces = MaintenanceClient::new(channel).snapshot(SnapshotRequest {}).await.map_err(ended)?.into_inner();
    let mut checksum = Context::new(&SHA256);
    let mut last = Bytes::new();
    while let Some(piece) = pieces.message().await.map_err(ended)? {
        checksum.update(&last);
        last = piece.blob;
        file.file.write_all(&last).map_err(|error| cannot_write(path, &error))?;
    }
    if last.len() != CHECKSUM_BYTES || checksum.finish().as_ref() != &last[..] {
        return Err(ClientError::Ended("the snapshot does not match its checksum, and was not saved; try again".to_owned()));
    }
    file.finish(path).map_err(|error| cannot_write(path, &error))
}

fn cannot_write(path: &Path, error: &io::Error) -> ClientError {
    ClientError::Ended(format!("cannot write {}: {error}", path.display()))
}

/// A file that is still being written. It is deleted unless it gets its final name.
struct PartialFile {
    file: File,
    /// Where it is; `None` once it has its name.
    path: Option<PathBuf>,
}

impl PartialFile {
    fn create(path: &Path) -> io::Result<PartialFile> {
        let mut name = path.as_os_str().to_owned();
        name.push(".part");
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&name)?;
        Ok(PartialFile { file, path: Some(name.into()) })
    }

    fn finish(mut self, path: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        let from = self.path.take().expect("it is named once");
        fs::rename(&from, path).inspect_err(|_| drop(fs::remove_file(&from)))?;
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(folder)?.sync_all()
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            let _ = fs::remove_file(path);
        }
    }
}
