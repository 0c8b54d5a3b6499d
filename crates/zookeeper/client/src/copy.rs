//! `quorate zk copy`: carries the nodes below one node to another ensemble, while both serve.
//!
//! ```text
//!   check      what the target has already must be the same, unless --overwrite was given
//!   pass       each node of the source is compared with the target's, and written there       ┐ until a pass
//!   catch up   nodes that a watch has reported meanwhile are compared once more               ┘ finds no difference
//! ```
//!
//! Nothing is remembered from one run to the next, so a copy can be broken off anywhere and be run again.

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

/// If the target still differs after this many passes, another client is writing to it.
const PASSES_MAX: usize = 10;
/// How often the target hears of us while nothing happens at the source.
const SIGN_OF_LIFE: Duration = Duration::from_secs(3);
/// How long to wait between passes over a source that tells of no changes.
const PAUSE: Duration = Duration::from_secs(10);
/// So many changes are remembered one by one. After more, all nodes are compared.
const CHANGES_MAX: usize = 1_000_000;

/// The purpose of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CheckRehearseOrCopy {
    /// To find what the target has already and the source has not.
    Check,
    /// To tell what would be written.
    Rehearse,
    /// To make the target the same.
    Copy,
}

/// What to do when a node's sequence counter is lower at the target than at the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CounterPolicy {
    Leave,
    /// Children are still to come, each of which counts.
    Find,
    Raise,
}

struct Copier {
    source: TreeClient,
    target: TreeClient,
    purpose: CheckRehearseOrCopy,
    /// Whether nodes that only the target has are deleted.
    deletes: bool,
    counting: CounterPolicy,
    /// The target takes no nodes with a time to live.
    lacks_ttl: bool,
    /// Nodes that have changed at the source since they were compared.
    changed: BTreeSet<String>,
    /// Nodes that could not be written yet: their parents were not there.
    again: BTreeSet<String>,
    /// More has changed than is remembered.
    overflowed: bool,
    /// Which of the source's connections has a watch on all nodes, if it can have one.
    watched: Option<usize>,
    tally: CopyProgress,
}

pub(super) async fn run(options: &CopyArgs, reach: &ConnectionArgs) -> Result<(), String> {
    if !reach.servers.is_empty() {
        return Err("copy takes its servers from FROM and TO, and not from --servers".to_owned());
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
    /// A top that is not there is a mistake in the command, and not an empty tree.
    async fn find_top(&mut self, options: &CopyArgs) -> Result<(), String> {
        let top = self.source.at("");
        let found = self.source.connection().await?.exists(&top, false).await;
        match found.map_err(|trouble| actions::Failure::Trouble(trouble, top.clone()).sentence())? {
            Some(_) => Ok(()),
            None => Err(format!("{}: there is no node {top}", options.from.servers.join(","))),
        }
    }

    /// Whether both sides are the same ensemble, whatever its servers are called: a node was born once.
    async fn is_one_ensemble(&mut self) -> Result<bool, String> {
        let list = QueryOp::GetChildren { path: "/".to_owned() };
        let said = self.source.ask(&mut [RequestWithHeader::read(0, list, false)]).await?;
        let Some(Ok(ReplyBody::Answer(OpResponse::Children { children, .. }))) = said.into_iter().next() else {
            return Ok(false);
        };
        // Some may go meanwhile.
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

    /// Creates the nodes above the target's top.
    async fn make_way(&mut self) -> Result<(), String> {
        let top = self.target.at("");
        let above = top.match_indices('/').map(|(end, _)| &top[..end]).filter(|path| !path.is_empty());
        let create = |path| actions::node(path, Bytes::new(), CreateMode::Persistent { sequential: false });
        let mut calls: Vec<RequestWithHeader> = above.map(|path| RequestWithHeader::write(0, create(path))).collect();
        for said in self.target.ask(&mut calls).await? {
            if let Err(refusal) = said
                && !refusal.is(ErrorCode::NodeExists)
            {
                return Err(format!("cannot create the nodes above {top}: {}", refusal.sentence()));
            }
        }
        Ok(())
    }

    /// Compares all nodes until the target has what the source has; with `counters`, sequential names go on where they were, too.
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
        // A node whose children fill more than an answer costs a connection, and with it the watch, in each pass.
        if self.tally.stale == 0 && self.tally.failed().is_err() {
            return Ok(());
        }
        Err(format!("after {PASSES_MAX} passes {}; does somebody else write there?", self.tally.differences()))
    }

    /// Goes on copying what changes, until it is cancelled.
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

    /// Has the source tell of changes, if it can.
    async fn watch(&mut self) -> Result<(), String> {
        if self.watched.is_none() || !self.is_watching() {
            let can = self.source.watch().await?;
            self.watched = can.then_some(self.source.connections());
        }
        Ok(())
    }

    /// Whether the watch was not lost with its connection. A source that cannot have one loses none.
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
