//! Operations on the directory of a stopped member: a restore, a recovery from quorum loss, and a
//! change of its address.

use crate::disk::{Directory, Metadata, open_backup};
use crate::peer::{Security, inquire};
use crate::{NodeError, Options, recovery, startup};
use consensus::NodeId;
use identity::Lineage;
use replica::term_after_recovery;
use runtime::clock::{random_u64, wall};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::thread;
use tokio::sync::oneshot;

/// Creates a new cluster with the state in a file of [`Node::backup`](crate::Node::backup).
/// `options.dir` must be empty.
///
/// The member `options.id` is the only member. Start it, and add the others as learners. They may
/// have the ids and addresses of the old cluster, whose members are rejected. Fencing tokens
/// continue above the old cluster's, if this host's clock is correct.
pub async fn restore(options: &Options, backup: impl Into<PathBuf>) -> Result<(), NodeError> {
    let path = backup.into();
    run(options, async move |options| {
        let backup = open_backup(&path)?;
        let directory = match Directory::open(&options.dir, options.id) {
            Ok((directory, None)) => directory,
            Err(error @ (NodeError::AlreadyRunning(_) | NodeError::System(_))) => {
                return Err(error);
            }
            _ => {
                let dir = options.dir.display();
                return Err(NodeError::InvalidOptions(format!(
                    "{dir} has files of a member; restore into an empty directory"
                )));
            }
        };

        let founders = BTreeMap::from([(options.id, options.address().to_owned())]);
        let metadata =
            Metadata { lineage: Lineage::new(random_u64()), ..Metadata::new(options.id, founders) };
        directory.create_from_backup(
            &metadata,
            &backup,
            term_after_recovery(backup.header.term, wall()),
        )?;
        tracing::info!(
            member = options.id,
            index = backup.header.index,
            "restored {} as a new cluster",
            path.display()
        );
        Ok(())
    })
    .await
}

/// Makes a stopped member the only member of its cluster, after the permanent loss of a majority.
/// **Writes that this member has not received are lost.** Choose the survivor with the highest
/// [`Status::last_entry`](crate::Status::last_entry).
///
/// Start it, and add members with new ids. A former member that returns stops with
/// [`NodeError::Superseded`]. Fencing tokens continue above the earlier ones. Fails if the running
/// peers still form a quorum with this member. Repeat the call if it was interrupted.
pub async fn recover(options: &Options) -> Result<(), NodeError> {
    run(options, async |options| {
        let (directory, metadata) = open_existing(options)?;
        check_quorum_is_lost(options, &metadata).await?;
        recovery::remove_other_members(&directory, metadata)
    })
    .await
}

/// Moves a stopped member to its address in `options.peers`. Its peers learn that address when it
/// starts, so this needs no quorum.
///
/// The other entries of `peers` tell it where to find members that move at the same time. A copy of
/// the directory from before the move stops with [`NodeError::Superseded`]. Repeating this call
/// does no harm.
pub async fn change_address(options: &Options) -> Result<(), NodeError> {
    run(options, async |options| {
        let (directory, mut metadata) = open_existing(options)?;
        let previous = metadata.address(options.id).ok_or(NodeError::Removed)?.to_owned();
        if previous != options.address() {
            // The lock does not exclude a process on the original of this directory.
            let responses =
                inquire(options, &Security::new(options)?, [(options.id, previous.as_str())]).await;
            if responses
                .values()
                .flatten()
                .any(|hello| hello.metadata.dir_id() == metadata.dir_id())
            {
                return Err(NodeError::AlreadyRunning(format!(
                    "member {} is still running at {previous}",
                    options.id
                )));
            }
            metadata.moves.record(options.id, options.address().to_owned());
        }

        metadata.address_hints.clear();
        let differing = options
            .other_peers()
            .filter(|&(id, address)| metadata.address(id).is_some_and(|known| known != address));
        metadata.address_hints = differing.map(|(id, address)| (id, address.to_owned())).collect();

        directory.store_metadata(&metadata).map_err(NodeError::disk)?;
        tracing::info!(member = options.id, "moved from {previous} to {}", options.address());
        Ok(())
    })
    .await
}

/// Runs an operation on a thread and a runtime of its own, because it blocks and needs sockets.
async fn run(
    options: &Options,
    operation: impl AsyncFnOnce(&Options) -> Result<(), NodeError> + Send + 'static,
) -> Result<(), NodeError> {
    options.validate()?;
    let options = options.clone();
    let execute = move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(NodeError::thread)?;
        let result = runtime.block_on(operation(&options));
        // Do not wait for a DNS lookup that has timed out.
        runtime.shutdown_background();
        result
    };

    let (reply, result) = oneshot::channel();
    thread::Builder::new()
        .name("raft-offline".to_owned())
        .spawn(move || drop(reply.send(execute())))
        .map_err(NodeError::thread)?;
    result.await.unwrap_or_else(|_| Err(NodeError::panicked()))
}

fn open_existing(options: &Options) -> Result<(Directory, Metadata), NodeError> {
    let no_data = || {
        NodeError::InvalidOptions(format!(
            "{} has no data; set dir to the member's directory",
            options.dir.display()
        ))
    };
    // Opening would create the directory.
    if !Directory::is_initialized(&options.dir) {
        return Err(no_data());
    }

    let (directory, stored) = Directory::open(&options.dir, options.id)?;
    let metadata = stored.ok_or_else(no_data)?;
    startup::check_id(options, &metadata)?;
    Ok((directory, metadata))
}

/// Only responses count: the operator vouches for the loss of the silent members.
async fn check_quorum_is_lost(options: &Options, own: &Metadata) -> Result<(), NodeError> {
    let mut newest = own.clone();
    let mut contacted = BTreeSet::from([own.id]);
    let mut running = BTreeSet::new();
    let security = Security::new(options)?;

    // A response may name members that this one has never known.
    while newest.addresses().any(|(id, _)| !contacted.contains(&id)) {
        let remaining = newest.addresses().filter(|(id, _)| !contacted.contains(id));
        for (id, response) in inquire(options, &security, remaining).await {
            contacted.insert(id);
            let Ok(hello) = response else { continue };
            if own.is_superseded(&hello.metadata) {
                return Err(NodeError::CannotRecover(format!(
                    "member {id} is running, and continues without this directory; add new members \
                     there, or stop it first"
                )));
            }
            if let Ok(merged) = newest.merge(&hello.metadata, NodeId(id)) {
                newest = merged;
                running.insert(id);
            }
        }
    }

    if newest.roster.needs_no_recovery(own.id, &running) {
        return Err(NodeError::CannotRecover(format!(
            "the cluster still has a quorum (running members: {running:?}), and a recovery would \
             split it; start this member normally, or stop the others first"
        )));
    }
    Ok(())
}
