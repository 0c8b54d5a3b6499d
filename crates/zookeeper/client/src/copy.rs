//! `quorate zk copy`: copies a subtree to another ensemble while both are serving.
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
mod quotas;
mod tally;
mod walk;

pub(crate) use options::CopyArgs;

use super::actions::{self, print};
use super::encryption::ZkTlsArgs;
use super::options::ConnectionArgs;
use super::tree::TreeClient;
use bytes::Bytes;
use cli::signals::Signals;
use options::CopySide;
use std::collections::BTreeSet;
use std::time::Duration;
use tally::CopyProgress;
use tokio::time::{sleep, timeout};
use znodes::{CreateMode, ErrorCode, OpResponse, QueryOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Maximum number of passes. If the target still differs after that, another client is writing to it.
const PASSES_MAX: usize = 10;
/// Interval of keep-alives to the target while the source is idle.
const SIGN_OF_LIFE: Duration = Duration::from_secs(3);
/// Interval between passes if the source does not support recursive watches.
const PAUSE: Duration = Duration::from_secs(10);
/// Maximum number of changed paths to track. Beyond it, all nodes are compared again.
const CHANGES_MAX: usize = 1_000_000;

/// The purpose of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CheckRehearseOrCopy {
    /// Find existing target nodes that conflict with the source.
    Check,
    /// Print the writes without performing them.
    Rehearse,
    /// Update the target to match the source.
    Copy,
}

/// How to handle a sequence counter that is lower on the target than on the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CounterPolicy {
    Leave,
    /// Only schedule another pass, because the children still to be copied will advance the counter.
    Find,
    Raise,
}

struct Copier {
    source: TreeClient,
    target: TreeClient,
    purpose: CheckRehearseOrCopy,
    /// Whether to delete nodes that exist only on the target.
    deletes: bool,
    counting: CounterPolicy,
    /// The target does not support TTL nodes.
    lacks_ttl: bool,
    /// Nodes that have changed at the source since they were compared.
    changed: BTreeSet<String>,
    /// Nodes to compare again, for example because their parent was missing.
    again: BTreeSet<String>,
    /// `changed` exceeded [`CHANGES_MAX`] and was cleared.
    overflowed: bool,
    /// The number of the source connection that holds the recursive watch, or `None` if unsupported.
    watched: Option<usize>,
    tally: CopyProgress,
}

pub(super) async fn run(options: &CopyArgs, reach: &ConnectionArgs) -> Result<(), String> {
    if !reach.servers.is_empty() {
        return Err("copy does not accept --servers: specify the servers in FROM and TO".to_owned());
    }
    let overlaps = options.from.overlaps(&options.to);
    let into_itself = || Err(format!("{} and {} overlap: a tree cannot be copied into itself", options.from, options.to));
    if overlaps && options.from.shares_server(&options.to) {
        return into_itself();
    }
    let in_the_clear = ConnectionArgs { encryption: ZkTlsArgs::default(), ..reach.clone() };
    let of = |side| if options.plain == Some(side) { &in_the_clear } else { reach };
    let source = TreeClient::open(&options.from, of(CopySide::From)).await?;
    let target = TreeClient::open(&options.to, of(CopySide::To)).await?;
    let mut copier = Copier {
        source,
        target,
        purpose: CheckRehearseOrCopy::Check,
        deletes: options.delete,
        counting: CounterPolicy::Leave,
        lacks_ttl: false,
        changed: BTreeSet::new(),
        again: BTreeSet::new(),
        overflowed: false,
        watched: None,
        tally: CopyProgress::new(reach.json),
    };
    copier.find_top(options).await?;
    if overlaps && copier.is_one_ensemble().await? {
        return into_itself();
    }
    let mut signals = Signals::listen();
    let done = tokio::select! {
        done = copier.work(options) => Some(done),
        () = signals.asked_to_end() => None,
    };
    match done {
        Some(done) => done?,
        // A signal is the normal way to end a copy that follows the source. The last changes are still copied.
        None if copier.tally.follows => {
            copier.source.forget();
            copier.target.forget();
            tokio::select! {
                done = copier.finish(options) => done?,
                () = signals.asked_to_end() => return Err(copier.tally.broken_off()),
            }
        }
        None => return Err(copier.tally.broken_off()),
    }
    copier.source.close().await;
    copier.target.close().await;
    print(&copier.tally.summary(options.dry_run)).map_err(actions::Failure::sentence)?;
    copier.tally.failed()
}

impl Copier {
    /// A missing source root is a usage error, not an empty tree.
    async fn find_top(&mut self, options: &CopyArgs) -> Result<(), String> {
        let top = self.source.at("");
        let found = self.source.connection().await?.exists(&top, false).await;
        match found.map_err(|trouble| actions::Failure::Trouble(trouble, top.clone()).sentence())? {
            Some(_) => Ok(()),
            None => Err(format!("{}: node {top} does not exist", options.from.servers.join(","))),
        }
    }

    /// Detects the same ensemble under different addresses by comparing the czxid and ctime of top-level nodes.
    async fn is_one_ensemble(&mut self) -> Result<bool, String> {
        let list = QueryOp::GetChildren { path: "/".to_owned() };
        let said = self.source.ask(&mut [RequestWithHeader::read(0, list, false)]).await?;
        let Some(Ok(ReplyBody::Answer(OpResponse::Children { children, .. }))) = said.into_iter().next() else {
            return Ok(false);
        };
        // Sample several nodes, because some may be deleted concurrently.
        let some: Vec<String> = children.into_iter().filter(|name| name != "zookeeper").take(20).collect();
        let ask = || {
            some.iter()
                .map(|name| RequestWithHeader::read(0, QueryOp::Exists { path: format!("/{name}") }, false))
                .collect::<Vec<_>>()
        };
        let (here, there) = (self.source.ask(&mut ask()).await?, self.target.ask(&mut ask()).await?);
        Ok(here.iter().zip(&there).any(|said| match said {
            (Ok(ReplyBody::Answer(OpResponse::Stat(here))), Ok(ReplyBody::Answer(OpResponse::Stat(there)))) => {
                (here.czxid, here.ctime) == (there.czxid, there.ctime)
            }
            _ => false,
        }))
    }

    async fn work(&mut self, options: &CopyArgs) -> Result<(), String> {
        if !options.overwrite {
            self.walk().await?;
            self.tally.conflict()?;
        }
        if options.dry_run {
            self.purpose = CheckRehearseOrCopy::Rehearse;
            self.tally.begin_pass();
            return self.walk().await;
        }
        self.purpose = CheckRehearseOrCopy::Copy;
        self.make_way().await?;
        if options.follow {
            self.settle(false).await?;
            self.tally.follow();
            return self.follow().await;
        }
        self.finish(options).await
    }

    async fn finish(&mut self, options: &CopyArgs) -> Result<(), String> {
        self.settle(!options.no_counters).await?;
        if options.quotas { self.copy_quotas().await } else { Ok(()) }
    }

    /// Creates the ancestors of the target root.
    async fn make_way(&mut self) -> Result<(), String> {
        let top = self.target.at("");
        let above = top.match_indices('/').map(|(end, _)| &top[..end]).filter(|path| !path.is_empty());
        let create = |path| actions::node(path, Bytes::new(), CreateMode::Persistent { sequential: false });
        let mut calls: Vec<RequestWithHeader> = above.map(|path| RequestWithHeader::write(0, create(path))).collect();
        for said in self.target.ask(&mut calls).await? {
            if let Err(refusal) = said
                && !refusal.is(ErrorCode::NodeExists)
            {
                return Err(format!("cannot create the ancestors of {top}: {}", refusal.sentence()));
            }
        }
        Ok(())
    }

    /// Runs passes until the target matches the source. With `counters`, also advances the sequence counters.
    async fn settle(&mut self, counters: bool) -> Result<(), String> {
        for pass in 0..PASSES_MAX {
            self.watch().await?;
            self.source.sync().await?;
            self.target.sync().await?;
            self.overflowed = false;
            self.tally.begin_pass();
            self.counting = match pass {
                _ if !counters => CounterPolicy::Leave,
                0 => CounterPolicy::Find,
                _ => CounterPolicy::Raise,
            };
            self.walk().await?;
            self.counting = CounterPolicy::Leave;
            let open = if self.watched.is_some() { self.tally.stale } else { self.tally.written };
            self.catch_up().await?;
            if open == 0 && !self.overflowed && self.is_watching() {
                return Ok(());
            }
        }
        // A child list that exceeds the reply size limit drops the connection, and thus the watch, in every pass.
        if self.tally.stale == 0 && self.tally.failed().is_err() {
            return Ok(());
        }
        Err(format!("after {PASSES_MAX} passes, {}; is another client writing to the target?", self.tally.differences()))
    }

    /// Keeps copying changes until canceled.
    async fn follow(&mut self) -> Result<(), String> {
        loop {
            if self.watched.is_none() {
                sleep(PAUSE).await;
            } else if self.is_watching() && !self.overflowed {
                match timeout(SIGN_OF_LIFE, self.source.event()).await {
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
            self.settle(false).await?;
        }
    }

    /// Sets a recursive watch on the source, if supported.
    async fn watch(&mut self) -> Result<(), String> {
        if self.watched.is_none() || !self.is_watching() {
            let can = self.source.watch().await?;
            self.watched = can.then_some(self.source.connections());
        }
        Ok(())
    }

    /// Whether the watch's connection is still current. Always true if the source does not support the watch.
    fn is_watching(&self) -> bool {
        self.watched.is_none_or(|connection| connection == self.source.connections())
    }

    /// Records the changed nodes that the watch has reported.
    fn listen(&mut self) {
        self.source.take_events(&mut self.changed);
        if self.changed.len() > CHANGES_MAX {
            self.changed.clear();
            self.overflowed = true;
        }
    }
}
