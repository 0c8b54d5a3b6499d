//! `quorate zk snapshot`: saves, inspects and restores snapshot files.

mod transfer;

use crate::ConnectionArgs;
use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use clap::Subcommand;
use cli::progress::{Progress, with_progress};
use cli::scratch::ScratchDir;
use consensus::{Position, StateMachine};
use runtime::clock::wall;
use std::fs;
use std::path::{Path, PathBuf};
use znodes::{ConfigZnodeContent, Settings, Tree, epoch_floor};
use zookeeper_storage::{SnapshotReader, mark_restored_above, write_snapshot};

const CHUNK_BYTES: usize = 1 << 20;

#[derive(Subcommand, Clone, Debug)]
pub enum SnapshotAction {
    /// Save a snapshot of the tree. The file is replaced only by a complete, verified snapshot
    Save {
        /// The snapshot file to write
        file: PathBuf,
    },
    /// Verify a snapshot file and describe it
    Status {
        /// A snapshot file from Quorate or Java ZooKeeper
        file: PathBuf,
    },
    /// Replace all data of the ensemble with a snapshot, or create a data directory from it
    Restore {
        /// A snapshot file from Quorate or Java ZooKeeper
        file: PathBuf,
        /// Write a dataDir for Quorate or Java ZooKeeper instead of contacting a server
        #[arg(long, value_name = "DIR")]
        data_dir: Option<PathBuf>,
    },
}

pub(crate) async fn run(args: &ConnectionArgs, action: &SnapshotAction) -> Result<()> {
    let (text, json) = match action {
        SnapshotAction::Restore { data_dir: Some(_), .. } if !args.servers.is_empty() => {
            bail!("--servers and --data-dir select different targets; pass only one");
        }
        SnapshotAction::Save { file } => {
            describe(file, &save(args, file).await?, "Saved the snapshot ")
        }
        SnapshotAction::Status { file } => {
            describe(file, &with_progress("verifying the snapshot", || load(file))?, "")
        }
        SnapshotAction::Restore { file, data_dir: Some(dir) } => {
            let zxid = format!(
                "{:#x}",
                with_progress("restoring the snapshot", || create_data_dir(file, dir))?.zxid()
            );
            let text = format!(
                "Restored zxid {zxid} into {}. Restore every server from the same file, with its \
                 own myid and an empty dataLogDir.",
                dir.display()
            );
            (text, serde_json::json!({"zxid": zxid, "dataDir": dir.to_string_lossy()}))
        }
        SnapshotAction::Restore { file, data_dir: None } => {
            // A forgotten option must not replace the data of whichever ensemble runs on this
            // machine.
            if args.servers.is_empty() {
                bail!(
                    "a restore replaces all data: name the ensemble with --servers, or a new \
                     directory with --data-dir"
                );
            }
            let _progress = Progress::start("restoring the snapshot");
            load(file)?;
            let zxid = transfer::upload(args, file).await?;
            (
                format!("Restored the snapshot as zxid {zxid}. All sessions have expired."),
                serde_json::json!({"zxid": zxid}),
            )
        }
    };
    println!(
        "{}",
        if args.json { json.to_string() } else { storage::escape_controls(&text, &[]).to_string() }
    );
    Ok(())
}

async fn save(args: &ConnectionArgs, file: &Path) -> Result<Tree> {
    let scratch = ScratchDir::beside(file)?;
    let _progress = Progress::start("saving a snapshot");
    let pieces = transfer::download(args).await?;
    let tree = Tree::restore_with(Settings::default(), &mut pieces.into_iter());
    let mut tree = tree.map_err(|error| anyhow!("the server sent an invalid snapshot: {error}"))?;
    if tree.digest_mismatches().0 > 0 {
        bail!("the snapshot does not match the server's digest; try another server");
    }
    tree.record_epoch_floor(epoch_floor(tree.applied().epoch, wall()));
    let written = write(&mut tree, &scratch)?;
    drop(tree);
    let saved = load(&written)?;
    scratch.publish(&written, file).map(|()| saved)
}

/// Creates a server's `dataDir` from a snapshot file.
pub fn create_data_dir(file: &Path, dir: &Path) -> Result<Position> {
    let mut tree = load(file)?;
    let version_dir = dir.join("version-2");
    let is_used = |name: &str| name != "myid" && name != "lost+found";
    let mut names = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned());
    if let Some(name) = names.find(|name| is_used(name)) {
        bail!(
            "{} is not empty: it contains `{name}`; move the old data away, or choose a new \
             directory",
            dir.display()
        );
    }
    storage::Disk::real(dir)
        .create_dir("")
        .map_err(|error| anyhow!("cannot create {}: {error}", dir.display()))?;
    // All servers must store the same floor, because a Java leader rejects one with a higher floor.
    // Quorate adds the clock at startup.
    let floor = tree.recorded_epoch_floor().max(tree.applied().epoch);
    // The new ensemble has its own membership.
    tree.rebase(tree.applied(), &ConfigZnodeContent::default());
    let scratch = ScratchDir::inside_data_dir(dir)?;
    let written = write(&mut tree, &scratch)?;
    mark_restored_above(&storage::Disk::real(scratch.path()), floor).map_err(anyhow::Error::msg)?;
    scratch
        .publish(written.parent().expect("the snapshot is in version-2"), &version_dir)
        .map(|()| tree.applied())
}

fn write(tree: &mut Tree, scratch: &ScratchDir) -> Result<PathBuf> {
    write_snapshot(scratch.path(), tree.applied(), tree.detached_snapshot(CHUNK_BYTES))
        .map_err(anyhow::Error::msg)
}

/// Replaces `file` with a snapshot of `tree`.
pub(crate) fn publish(tree: &mut Tree, scratch: ScratchDir, file: &Path) -> Result<()> {
    let written = write(tree, &scratch)?;
    scratch.publish(&written, file)
}

/// Reads a file of any name. Its zxid is the highest that it mentions.
fn load(file: &Path) -> Result<Tree> {
    let mut tree = read_snapshot(file, Settings::default(), Position::ZERO)?;
    tree.rebase(tree.max_zxid(), &tree.config_node());
    Ok(tree)
}

/// Reads a file as the state at `position`, and verifies its checksums.
pub fn read_snapshot(file: &Path, settings: Settings, position: Position) -> Result<Tree> {
    let mut reader = SnapshotReader::open_file(file).map_err(anyhow::Error::msg)?;
    let mut failure = None;
    let mut chunks =
        std::iter::from_fn(|| reader.next_chunk().map_err(|error| failure = Some(error)).ok()?)
            .fuse();
    // The first chunk is the zxid, which the reader does not know.
    let zxid = chunks.next().map(|_| Bytes::copy_from_slice(&position.zxid().to_be_bytes()));
    let tree = Tree::restore_with(settings, &mut zxid.into_iter().chain(&mut chunks));
    chunks.for_each(drop);
    if let Some(error) = failure {
        bail!("{error}; use another snapshot");
    }
    tree.map_err(|error| {
        anyhow!("{} is inconsistent: {error}; use another snapshot", file.display())
    })
}

fn describe(file: &Path, tree: &Tree, prefix: &str) -> (String, serde_json::Value) {
    let zxid = format!("{:#x}", tree.applied().zxid());
    let bytes = fs::metadata(file).map_or(0, |metadata| metadata.len());
    let without_acl: Vec<&str> = tree.nodes_without_acl().collect();
    for path in &without_acl {
        eprintln!(
            "warning: node {} has no ACL, and denies all access",
            storage::escape_controls(path, &[])
        );
    }

    // Without `extendedTypesEnabled`, TTL nodes look like ephemeral nodes without a session.
    let ephemerals: usize = tree
        .sessions()
        .keys()
        .filter_map(|id| tree.ephemerals().get(id))
        .map(|paths| paths.len())
        .sum();
    let nodes = tree.paths("/").len();
    let sessions = tree.sessions().len();
    let digest = tree.digest();
    let text = format!(
        "{prefix}{}: zxid {zxid}, {nodes} nodes ({ephemerals} ephemeral), {sessions} sessions, \
         digest {digest}, {}",
        file.display(),
        cli::units::size(bytes)
    );
    let json = serde_json::json!({
        "zxid": zxid, "nodes": nodes, "ephemerals": ephemerals, "sessions": sessions, "digest": digest.to_string(), "bytes": bytes,
        "nodesWithoutAcl": without_acl,
    });
    (text, json)
}
