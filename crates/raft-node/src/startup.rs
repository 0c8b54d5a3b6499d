//! Recovers a member from its directory, or creates one that bootstraps or joins a cluster.

use crate::disk::{DATA_LOST, Directory, Metadata, SnapshotHeader};
use crate::error::SOLE_FOUNDER;
use crate::peer::{REDIAL_DELAY_MAX, Security, inquire};
use crate::{NodeError, Options, StateMachine, restore};
use consensus::NodeId;
use replica::Roster;
use resolver::{Resolver, local_addresses, split_host_port};
use std::sync::Arc;
use storage::Log;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

pub(crate) struct Opened {
    pub(crate) directory: Arc<Directory>,
    pub(crate) metadata: Metadata,
    pub(crate) log: Log,
    /// The log is applied from here.
    pub(crate) base: SnapshotHeader,
    /// `Some` if the state machine persists itself. It has the commands up to this index.
    pub(crate) stored_index: Option<u64>,
    pub(crate) security: Security,
    pub(crate) listeners: Vec<TcpListener>,
}

/// Blocks the runtime, which has no other work yet. A new member stores no metadata until all
/// checks have passed.
pub(crate) async fn open(
    options: &Options,
    state: &mut impl StateMachine,
) -> Result<Opened, NodeError> {
    options.validate()?;
    let security = Security::new(options)?;
    if options.join && options.peers.len() == 1 && !Directory::is_initialized(&options.dir) {
        return Err(NodeError::InvalidOptions(format!(
            "join is set and {} has no data, but peers has no other member; add the address of a \
             running one",
            options.dir.display()
        )));
    }

    let (directory, stored) = Directory::open(&options.dir, options.id)?;
    let is_new = stored.is_none();
    let metadata = match stored {
        Some(stored) => check_stored(options, stored),
        None if options.join => join(options, &security).await,
        None => bootstrap(options, &security).await,
    };
    if matches!(metadata, Err(NodeError::DataLost(_))) {
        directory.mark(DATA_LOST, options.id, None);
    }
    let metadata = metadata?;

    let base = match directory.snapshot() {
        Some(file) => SnapshotHeader::clone(&file.header),
        None => {
            SnapshotHeader { term: 0, index: 0, roster: Roster::new(metadata.founders.clone()) }
        }
    };
    let stored_index = restore::at_start(options.id, state, directory.snapshot())?;

    let listeners = listen(options, &security).await?;
    let log = if is_new {
        check_stored_index(options, stored_index, 0)?;
        directory.create_log(&metadata).map_err(NodeError::disk)?
    } else {
        let log = directory.recover_log(&metadata)?;
        check_stored_index(options, stored_index, log.metadata().last)?;
        log
    };
    Ok(Opened {
        directory: Arc::new(directory),
        metadata,
        log,
        base,
        stored_index,
        security,
        listeners,
    })
}

/// A state machine that persists itself gets only entries that the local log has synced. So a state
/// that is ahead of the log has another history, and skipping the commands up to its index would
/// lose them.
fn check_stored_index(
    options: &Options,
    stored_index: Option<u64>,
    last_index: u64,
) -> Result<(), NodeError> {
    let Some(index) = stored_index.filter(|&index| index > last_index) else { return Ok(()) };
    Err(NodeError::StateMachine(format!(
        "its applied index is {index}, but the log in {} ends at {last_index}; check that dir is \
         the directory that belongs to this state, or else move the state machine's files away, \
         and the member will rebuild them",
        options.dir.display()
    )))
}

fn check_stored(options: &Options, stored: Metadata) -> Result<Metadata, NodeError> {
    let dir = options.dir.display();
    check_id(options, &stored)?;
    match stored.address(stored.id) {
        Some(address) if address != options.address() => Err(NodeError::InvalidOptions(format!(
            "this member's address is {}, but {dir} belongs to the member at {address}; to move \
             it, call change_address",
            options.address()
        ))),
        Some(_) if stored.roster.addresses.len() > 1 && !options.first_start().may_have_peers() => {
            Err(NodeError::InvalidOptions(SOLE_FOUNDER.to_owned()))
        }
        // The remaining voters may still need a removed member.
        _ => Ok(stored),
    }
}

pub(crate) fn check_id(options: &Options, stored: &Metadata) -> Result<(), NodeError> {
    if stored.id == options.id {
        return Ok(());
    }
    Err(NodeError::InvalidOptions(format!(
        "id is {}, but {} belongs to member {}",
        options.id,
        options.dir.display(),
        stored.id
    )))
}

/// The initial members start in any order, so an unreachable one is no error.
async fn bootstrap(options: &Options, security: &Security) -> Result<Metadata, NodeError> {
    let own = Metadata::new(options.id, options.peers.clone());
    let mut foreign_peers = 0;
    for (id, response) in inquire(options, security, options.other_peers()).await {
        let Ok(hello) = response else { continue };
        match check_peer(options, &own, id, &hello.metadata) {
            Err(NodeError::CannotJoin(_)) if options.first_start().tolerates(foreign_peers + 1) => {
                foreign_peers += 1
            }
            result => result?,
        }
    }
    Ok(own)
}

async fn join(options: &Options, security: &Security) -> Result<Metadata, NodeError> {
    let deadline = Instant::now() + options.request_timeout;
    loop {
        let mut joined = None;
        let mut problems = Vec::new();
        for (id, response) in inquire(options, security, options.other_peers()).await {
            let peer = format!("member {id} at {}", options.peers[&id]);
            match response.map(|hello| hello.metadata) {
                Ok(theirs) if theirs.roster.removed.contains(&options.id) => {
                    return Err(NodeError::Removed);
                }
                Ok(theirs) if theirs.address(options.id) == Some(options.address()) => {
                    let own = joined.unwrap_or_else(|| Metadata::joining(options.id, &theirs));
                    check_peer(options, &own, id, &theirs)?;
                    joined = Some(own.with_roster(&theirs.roster));
                }
                Ok(_) => problems.push(format!(
                    "{peer} knows no member {} at {}: add it first",
                    options.id,
                    options.address()
                )),
                Err(error) => problems.push(format!("{peer}: {error}")),
            }
        }

        match joined {
            Some(own) => return Ok(own),
            None if Instant::now() >= deadline => {
                return Err(NodeError::CannotJoin(problems.join("; ")));
            }
            None => sleep(REDIAL_DELAY_MAX).await,
        }
    }
}

fn check_peer(
    options: &Options,
    own: &Metadata,
    id: u64,
    theirs: &Metadata,
) -> Result<(), NodeError> {
    if own.founders == theirs.founders && theirs.roster.removed.contains(&own.id) {
        return Err(NodeError::Removed);
    }
    if own.has_lost_data(theirs) {
        return Err(Directory::data_lost(&options.dir, options.id));
    }
    // A later member may have taken over the address.
    let merged = own.merge(theirs, NodeId(theirs.id));
    merged.map(drop).map_err(|reason| {
        NodeError::CannotJoin(format!("rejected the process at {}: {reason}", options.peers[&id]))
    })
}

async fn listen(options: &Options, security: &Security) -> Result<Vec<TcpListener>, NodeError> {
    // Without a separate listen address, a second process fails to bind.
    if options.listen.is_some()
        && let Some((_, Ok(hello))) =
            inquire(options, security, [(options.id, options.address())]).await.pop_first()
    {
        return Err(NodeError::AlreadyRunning(format!(
            "member {} is already running at {}",
            hello.metadata.id,
            options.address()
        )));
    }
    let address =
        options.listen.map_or_else(|| options.address().to_owned(), |address| address.to_string());
    bind(&address).await.map_err(|error| {
        NodeError::System(format!(
            "cannot listen on {address}: {error}; use a free port of this host, or set the listen \
             option"
        ))
    })
}

/// Listens on every local address of `HOST:PORT`.
async fn bind(address: &str) -> std::io::Result<Vec<TcpListener>> {
    let (host, port) = split_host_port(address)?;
    let mut listeners = Vec::new();
    for address in local_addresses(Resolver::system().lookup(host, port).await?) {
        listeners.push(TcpListener::bind(address).await?);
    }
    Ok(listeners)
}
