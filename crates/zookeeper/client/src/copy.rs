//! `quorate zk copy`: copies a subtree to another ensemble while both are serving. A file on either
//! side is a [`LocalTree`].
//!
//! ```text
//!   check      existing target nodes must match the source, unless --overwrite is set
//!   pass       compare each source node with the target and write the differences    ┐ until a pass
//!   catch up   recompare the nodes that a watch reported in the meantime             ┘ finds no difference
//! ```
//!
//! No state is kept between runs, so a copy can be interrupted at any point and rerun.

mod compare;
mod counters;
mod options;
mod place;
mod progress;
mod quotas;
mod walk;

pub use compare::is_ephemeral;
pub(crate) use counters::raise_counter;
pub use counters::sequence_counter;
pub(crate) use options::CopyArgs;

use super::actions::{self, print};
use super::local::LocalTree;
use super::options::ConnectionArgs;
use super::tree::TreeClient;
use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use cli::scratch::ScratchDir;
use cli::signals::Signals;
use place::Place;
use progress::CopyProgress;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use znodes::{CreateMode, ErrorCode, OpResponse, QueryOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Maximum number of passes. If the target still differs after that, another client is writing to
/// it.
const PASSES_MAX: usize = 10;
/// Interval of keep-alives to the target while the source is idle.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(3);
/// Interval between passes if the source does not support recursive watches.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of changed paths to track. Beyond it, all nodes are compared again.
const CHANGES_MAX: usize = 1_000_000;

/// The purpose of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PassMode {
    /// Find existing target nodes that conflict with the source.
    Check,
    /// Print the writes without performing them.
    DryRun,
    /// Update the target to match the source.
    Copy,
}

/// How to handle a sequence counter that is lower on the target than on the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CounterPolicy {
    Ignore,
    /// Only schedule another pass, because the children still to be copied will advance the
    /// counter.
    Detect,
    Raise,
}

struct Copier {
    source: TreeClient,
    target: TreeClient,
    mode: PassMode,
    /// Whether to delete nodes that exist only on the target.
    deletes: bool,
    counter_policy: CounterPolicy,
    /// The target does not support TTL nodes.
    lacks_ttl: bool,
    /// Nodes that have changed at the source since they were compared.
    changed: BTreeSet<String>,
    /// Nodes to compare again, for example because their parent was missing.
    retry_paths: BTreeSet<String>,
    /// `changed` exceeded [`CHANGES_MAX`] and was cleared.
    overflowed: bool,
    /// The number of the source connection that holds the recursive watch, or `None` if
    /// unsupported.
    watch_connection: Option<usize>,
    progress: CopyProgress,
}

pub(super) async fn run(options: &CopyArgs, connection_args: &ConnectionArgs) -> Result<()> {
    if !connection_args.servers.is_empty() {
        bail!("copy does not accept --servers: specify the servers in FROM and TO");
    }
    let from = options.from.connect_string(&options.to);
    let to = options.to.connect_string(&options.from);
    let has_file = options.from.file().is_some() || options.to.file().is_some();
    let overlaps = !has_file && from.overlaps(&to);
    let into_itself =
        || Err(anyhow!("{from} and {to} overlap: a tree cannot be copied into itself"));
    if overlaps && from.shares_server(&to) {
        return into_itself();
    }

    let export = options.to.file().map(|file| Export::begin(file, options)).transpose()?;
    let [source_args, mut target_args] = options.connection_args(connection_args)?;
    target_args.local = export.as_ref().map(|export| export.tree.clone());
    let source = TreeClient::open(&from, &source_args).await?;
    let target = TreeClient::open(&to, &target_args).await.map_err(|error| {
        let is_bare = !options.to.to_string().contains([',', '/']);
        if is_bare {
            anyhow!("{error:#}\nto export to a file, begin its name with ./")
        } else {
            error
        }
    })?;
    let mut copier = Copier {
        source,
        target,
        mode: PassMode::Check,
        deletes: options.delete,
        counter_policy: CounterPolicy::Ignore,
        lacks_ttl: false,
        changed: BTreeSet::new(),
        retry_paths: BTreeSet::new(),
        overflowed: false,
        watch_connection: None,
        progress: CopyProgress::new(connection_args.json),
    };
    copier.check_source_root(options).await?;
    if overlaps && copier.is_same_ensemble().await? {
        return into_itself();
    }
    let mut signals = Signals::listen();
    let result = tokio::select! {
        result = copier.run_phases(options) => Some(result),
        () = signals.wait_for_shutdown() => None,
    };
    match result {
        Some(result) => result?,
        // A signal is the normal way to end a copy that follows the source. The last changes are
        // still copied.
        None if copier.progress.follows => {
            copier.source.disconnect();
            copier.target.disconnect();
            tokio::select! {
                result = copier.finish(options) => result?,
                () = signals.wait_for_shutdown() => bail!(copier.progress.interrupted_message()),
            }
        }
        None => bail!(copier.progress.interrupted_message()),
    }
    copier.source.close().await;
    copier.target.close().await;
    // An incomplete export must not look like a backup.
    match (export, copier.progress.failed()) {
        (Some(export), Err(error)) => bail!("{} was not written: {error}", export.file.display()),
        (Some(export), Ok(())) if !options.dry_run => {
            crate::snapshot::publish(&mut export.tree.lock(), export.scratch, &export.file)?
        }
        _ => {}
    }
    print(&copier.progress.summary(options.dry_run))?;
    copier.progress.failed()
}

/// A tree that becomes a snapshot file once it is complete.
struct Export {
    tree: LocalTree,
    file: PathBuf,
    scratch: ScratchDir,
}

impl Export {
    fn begin(name: &str, options: &CopyArgs) -> Result<Export> {
        if name.contains("://") {
            bail!("cannot export to the URL {name}; give the path of a file, such as ./snapshot");
        }

        let file = PathBuf::from(name);
        if file.symlink_metadata().is_ok() && !options.overwrite {
            bail!("{name} exists; choose another name, or replace it with --overwrite");
        }
        Ok(Export { tree: LocalTree::writable(), scratch: ScratchDir::beside(&file)?, file })
    }
}

impl Copier {
    /// A missing source root is a usage error, not an empty tree.
    async fn check_source_root(&mut self, options: &CopyArgs) -> Result<()> {
        let root = self.source.absolute_path("");
        let found = self.source.connection().await?.exists(&root, false).await;
        match found.map_err(actions::failure_at(&root))? {
            Some(_) => Ok(()),
            None => Err(match &options.from {
                Place::Ensemble(from) => {
                    anyhow!("{}: node {root} does not exist", from.servers.join(","))
                }
                Place::File { name, .. } => {
                    anyhow!("{name}: node {root} does not exist; name a subtree as {name}#/PATH")
                }
            }),
        }
    }

    /// Detects the same ensemble under different addresses by comparing the czxid and ctime of
    /// top-level nodes.
    async fn is_same_ensemble(&mut self) -> Result<bool> {
        let list = QueryOp::GetChildren { path: "/".to_owned() };
        let replies =
            self.source.send_batch(&mut [RequestWithHeader::read(0, list, false)]).await?;
        let Some(Ok(ReplyBody::Response(OpResponse::Children { children, .. }))) =
            replies.into_iter().next()
        else {
            return Ok(false);
        };
        // Sample several nodes, because some may be deleted concurrently.
        let sample: Vec<String> =
            children.into_iter().filter(|name| name != "zookeeper").take(20).collect();
        let exists_requests = || {
            sample
                .iter()
                .map(|name| {
                    RequestWithHeader::read(0, QueryOp::Exists { path: format!("/{name}") }, false)
                })
                .collect::<Vec<_>>()
        };
        let on_source = self.source.send_batch(&mut exists_requests()).await?;
        let on_target = self.target.send_batch(&mut exists_requests()).await?;
        Ok(on_source.iter().zip(&on_target).any(|replies| match replies {
            (
                Ok(ReplyBody::Response(OpResponse::Stat(on_source))),
                Ok(ReplyBody::Response(OpResponse::Stat(on_target))),
            ) => (on_source.czxid, on_source.ctime) == (on_target.czxid, on_target.ctime),
            _ => false,
        }))
    }

    async fn run_phases(&mut self, options: &CopyArgs) -> Result<()> {
        if !options.overwrite {
            self.walk().await?;
            self.progress.check_conflicts()?;
        }
        if options.dry_run {
            self.mode = PassMode::DryRun;
            self.progress.begin_pass();
            return self.walk().await;
        }
        self.mode = PassMode::Copy;
        self.create_ancestors().await?;
        if options.follow {
            self.converge(false).await?;
            self.progress.follow();
            return self.follow().await;
        }
        self.finish(options).await
    }

    async fn finish(&mut self, options: &CopyArgs) -> Result<()> {
        self.converge(!options.no_counters).await?;
        if options.quotas { self.copy_quotas().await } else { Ok(()) }
    }

    /// Creates the ancestors of the target root.
    async fn create_ancestors(&mut self) -> Result<()> {
        let root = self.target.absolute_path("");
        let ancestors =
            root.match_indices('/').map(|(end, _)| &root[..end]).filter(|path| !path.is_empty());
        let create = |path| {
            actions::create_op(path, Bytes::new(), CreateMode::Persistent { sequential: false })
        };
        let mut calls: Vec<RequestWithHeader> =
            ancestors.map(|path| RequestWithHeader::write(0, create(path))).collect();
        for reply in self.target.send_batch(&mut calls).await? {
            if let Err(error) = reply
                && !error.is(ErrorCode::NodeExists)
            {
                bail!("cannot create the ancestors of {root}: {}", error.message());
            }
        }
        Ok(())
    }

    /// Runs passes until the target matches the source. With `counters`, also advances the sequence
    /// counters.
    async fn converge(&mut self, counters: bool) -> Result<()> {
        for pass in 0..PASSES_MAX {
            self.watch().await?;
            self.source.sync().await?;
            self.target.sync().await?;
            self.overflowed = false;
            self.progress.begin_pass();
            self.counter_policy = match pass {
                _ if !counters => CounterPolicy::Ignore,
                0 => CounterPolicy::Detect,
                _ => CounterPolicy::Raise,
            };
            self.walk().await?;
            self.counter_policy = CounterPolicy::Ignore;
            let unresolved = if self.watch_connection.is_some() {
                self.progress.stale
            } else {
                self.progress.written
            };
            self.catch_up().await?;
            if unresolved == 0 && !self.overflowed && self.is_watching() {
                return Ok(());
            }
        }
        // A child list that exceeds the reply size limit drops the connection, and thus the watch,
        // in every pass.
        if self.progress.stale == 0 && self.progress.failed().is_err() {
            return Ok(());
        }
        Err(anyhow!(
            "after {PASSES_MAX} passes, {}; is another client writing to the target?",
            self.progress.differences()
        ))
    }

    /// Keeps copying changes until canceled.
    async fn follow(&mut self) -> Result<()> {
        loop {
            if self.watch_connection.is_none() {
                sleep(POLL_INTERVAL).await;
            } else if self.is_watching() && !self.overflowed {
                match timeout(KEEP_ALIVE_INTERVAL, self.source.event()).await {
                    Ok(Some(path)) => {
                        self.changed.insert(path);
                        self.catch_up().await?;
                        continue;
                    }
                    Ok(None) => {}
                    Err(_) => {
                        self.target.sync().await?;
                        continue;
                    }
                }
            }
            self.converge(false).await?;
        }
    }

    /// Sets a recursive watch on the source, if supported.
    async fn watch(&mut self) -> Result<()> {
        if self.watch_connection.is_none() || !self.is_watching() {
            let is_supported = self.source.watch().await?;
            self.watch_connection = is_supported.then_some(self.source.connection_count());
        }
        Ok(())
    }

    /// Whether the watch's connection is still current. Always true if the source does not support
    /// the watch.
    fn is_watching(&self) -> bool {
        self.watch_connection.is_none_or(|connection| connection == self.source.connection_count())
    }

    /// Records the changed nodes that the watch has reported.
    fn collect_events(&mut self) {
        self.source.take_events(&mut self.changed);
        if self.changed.len() > CHANGES_MAX {
            self.changed.clear();
            self.overflowed = true;
        }
    }
}
