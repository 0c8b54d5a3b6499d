//! `make-mirror`: makes a prefix of the destination equal to one of the source, and keeps it so.
//!
//! ```text
//!   inspect the destination ──▶ copy the differences ──▶ follow the source's changes
//!              ▲                          ▲                          │
//!              │                          └─ the source's watch ends ┤
//!              └─────────────────────── the destination's watch ends ┘
//! ```
//!
//! A watch is never resumed, because its cluster may have been compacted or restored meanwhile.
//! After a signal, a last copy and a last inspection show that the mirror has caught up.

mod cluster;
mod destination;
mod state;

use super::Context;
use crate::args::etcdctl::MirrorArgs;
use crate::args::options::{ConnectionArgs, TlsArgs};
use crate::connection::watcher::COMPACTED;
use crate::connection::{Client, Policy};
use crate::error::{Error, Result};
use crate::output;
use bytes::Bytes;
use cli::signals::Signals;
use cluster::{Cluster, Scan, Watch};
use destination::{Changes, Destination};
use etcd_wire::pb::etcdserverpb::WatchResponse;
use etcd_wire::pb::mvccpb::event::EventType;
use state::{Identity, State};
use std::cell::Cell;
use std::future::{pending, ready};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Code;

const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Delay between the end of a watch and the next comparison.
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// Minimum request timeout, because a page may be large.
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(60);
/// Go etcd returns `Unknown` for a proposal that it drops during a leadership transfer.
const TRANSIENT_CODES: &[Code] =
    &[Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled, Code::Unknown];
const FUTURE_REVISION: &str = "etcdserver: mvcc: required revision is a future revision";

pub(crate) async fn run(ctx: &Context, args: MirrorArgs) -> Result {
    let cacert = args.dest_cacert;
    let cert = args.dest_cert;
    let key = args.dest_key;
    let insecure_transport = args.dest_insecure_transport;
    let connection = ConnectionArgs {
        endpoints: args.destination.split(',').map(str::to_owned).collect(),
        user: args.dest_user,
        password: args.dest_password,
        password_prompt: Some("Destination Password: "),
        tls: TlsArgs { cacert, cert, key, insecure_transport, ..TlsArgs::default() },
        ..ConnectionArgs::default()
    };
    let prefix = args.prefix.unwrap_or_default();
    let destination_prefix = args
        .dest_prefix
        .unwrap_or_else(|| if args.no_dest_prefix { Bytes::new() } else { prefix.clone() });
    let identity = Identity {
        endpoints: [&ctx.connection.endpoints, &connection.endpoints],
        prefixes: [&prefix, &destination_prefix],
    };

    let timeout = ctx.policy.timeout.max(REQUEST_TIMEOUT_MIN);
    let policy = Policy { timeout, transient_codes: TRANSIENT_CODES, ..ctx.policy };
    let last_response = Rc::new(Cell::new(Instant::now()));
    let cluster = |connection: &ConnectionArgs, prefix: &Bytes| -> Result<Cluster> {
        Ok(Cluster::new(Client::new(connection, policy)?, prefix.clone(), last_response.clone()))
    };
    let destination = cluster(&connection, &destination_prefix)?;
    let source = cluster(&ctx.connection, &prefix)?;
    let state = State::open(args.state_file.as_deref(), &identity)?;
    let destination = Destination::new(destination, state, args.max_txn_ops);

    let written = destination.written.clone();
    let (stop, stopping) = watch::channel(false);
    let first_revision = (args.rev > 1).then_some(args.rev);
    let mut mirror = Mirror { source, destination, first_revision, stopping };
    tokio::select! {
        biased;
        error = interruption(&stop, &last_response, ctx.policy.timeout) => Err(error),
        result = mirror.run() => result,
        result = report(&written) => result,
    }
}

/// Requests a stop at the first signal. Returns at the second, or if the clusters then stay silent.
async fn interruption(
    stop: &watch::Sender<bool>,
    last_response: &Cell<Instant>,
    timeout: Duration,
) -> Error {
    let mut signals = Signals::listen();
    signals.wait_for_shutdown().await;
    eprintln!("Catching up before stopping; send the signal again to stop immediately");
    stop.send_replace(true);

    last_response.set(Instant::now());
    let silence = async {
        while last_response.get().elapsed() < timeout {
            sleep_until(last_response.get() + timeout).await;
        }
    };
    let reason = tokio::select! {
        () = signals.wait_for_shutdown() => "interrupted".to_owned(),
        () = silence => format!("no response within the --command-timeout of {timeout:?}"),
    };
    Error::failed(format!("the mirror has not caught up: {reason}; start it again to continue"))
}

/// Prints the number of written changes, as Go's etcdctl does.
async fn report(written: &Cell<usize>) -> Result {
    loop {
        sleep(REPORT_INTERVAL).await;
        output::write(format!("{}\n", written.get()))?;
    }
}

struct Mirror {
    source: Cluster,
    destination: Destination,
    /// `--rev`: keys that have not changed since this revision are not copied.
    first_revision: Option<i64>,
    stopping: watch::Receiver<bool>,
}

/// Why the mirror no longer follows the source.
enum End {
    Stopped,
    Source(String),
    Destination(String),
}

impl Mirror {
    async fn run(&mut self) -> Result {
        if let Some(revision) = self.first_revision {
            self.adopt(revision).await?;
        }
        self.destination.inspect().await?;
        let mut connection = self.destination.watch_connection().await?;

        let mut first_revision = self.first_revision;
        loop {
            let changes = match first_revision.take() {
                Some(revision) => self.source.watch(revision).await?,
                None => {
                    let revision = self.copy().await?;
                    self.destination.warn_about_other_keys();
                    eprintln!("Copied revision {revision} of the source; following its changes");
                    self.source.watch(revision + 1).await?.unless_before(revision)
                }
            };
            match self.follow(changes, &mut connection).await? {
                End::Stopped => return self.finish().await,
                End::Source(reason) => {
                    eprintln!("Warning: the source's watch ended ({reason}); comparing all keys");
                    sleep(RESTART_DELAY).await;
                    self.source.reconnect();
                }
                End::Destination(reason) => {
                    eprintln!("Warning: lost the destination ({reason}); comparing all keys");
                    sleep(RESTART_DELAY).await;
                    self.destination.reconnect();
                    self.destination.inspect().await?;
                    connection = self.destination.watch_connection().await?;
                }
            }
        }
    }

    /// `--rev` continues an earlier copy. Keys with the values that the source had then belong to
    /// that copy, so their deletions are mirrored.
    async fn adopt(&mut self, first_revision: i64) -> Result {
        let mut scan = Scan::at(first_revision - 1);
        loop {
            match self.source.next_page(&mut scan).await {
                Ok(Some(page)) => page.pairs.iter().for_each(|kv| self.destination.state.adopt(kv)),
                Ok(None) => return Ok(()),
                Err(error) if error.message == FUTURE_REVISION => scan.revision = 0,
                Err(error) if error.message == COMPACTED && scan.revision < first_revision => {
                    scan.revision = first_revision;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Writes the differences between the source and the state. Returns the copied revision.
    async fn copy(&mut self) -> Result<i64> {
        loop {
            if let Some(revision) = self.copy_once().await? {
                return Ok(revision);
            }
        }
    }

    /// Returns `None` if the revision became unavailable, so that the pages are from several. The
    /// next pass has less to write, and is therefore faster.
    async fn copy_once(&mut self) -> Result<Option<i64>> {
        let mut scan = Scan::at(0);
        let mut is_consistent = true;
        let mut skipped = 0;
        loop {
            let page = match self.source.next_page(&mut scan).await {
                Ok(Some(page)) => page,
                Ok(None) => break,
                Err(error) if [COMPACTED, FUTURE_REVISION].contains(&error.message.as_str()) => {
                    (scan.revision, is_consistent) = (0, false);
                    continue;
                }
                Err(error) => return Err(error),
            };
            let state = &self.destination.state;
            if page.revision <= 1 && state.len() > 0 {
                return Err(Error::failed(
                    "the source is a new, empty cluster; restore it, or first delete the mirrored \
                     keys at the destination",
                ));
            }

            scan.revision = page.revision;
            let mut changes: Changes =
                state.missing_from(&page).into_iter().map(|key| (key, None)).collect();
            for kv in page.pairs.into_iter().filter(|kv| !state.is_current(kv)) {
                if kv.mod_revision < self.first_revision.unwrap_or(0) && !state.has(&kv.key) {
                    skipped += 1;
                } else {
                    changes.insert(kv.key, Some(kv.value));
                }
            }
            self.destination.apply(changes).await?;
        }

        if skipped > 0 {
            eprintln!("Warning: keys that differ, but are older than --rev: {skipped}");
        }
        Ok(is_consistent.then_some(scan.revision))
    }

    /// Applies the source's changes. Revisions that arrive during a write share the next
    /// transaction, so the distance to the destination does not limit their rate.
    async fn follow(&mut self, mut source: Watch, connection: &mut Option<Watch>) -> Result<End> {
        let mut batch = Changes::new();
        loop {
            let disconnected = async {
                let Some(watch) = connection.as_mut() else { return pending().await };
                watch.end().await
            };
            let response = tokio::select! {
                biased;
                reason = disconnected => return Ok(End::Destination(reason)),
                _ = self.stopping.wait_for(|&is_stopping| is_stopping) => return Ok(End::Stopped),
                response = source.next() => Some(response),
                () = ready(()), if !batch.is_empty() => None,
            };
            match response {
                None => self.destination.apply(std::mem::take(&mut batch)).await?,
                Some(Ok(response)) => self.collect(response, &mut batch).await?,
                Some(Err(reason)) => return Ok(End::Source(reason)),
            }
        }
    }

    /// Adds whole revisions to `batch`, and applies it when it is full.
    async fn collect(&mut self, response: WatchResponse, batch: &mut Changes) -> Result {
        let events = response.events.iter().filter_map(|event| Some((event, event.kv.as_ref()?)));
        for revision in Vec::from_iter(events).chunk_by(|a, b| a.1.mod_revision == b.1.mod_revision)
        {
            let changes = Changes::from_iter(revision.iter().map(|(event, kv)| {
                let value = (event.r#type() == EventType::Put).then(|| kv.value.clone());
                (self.source.without_prefix(&kv.key), value)
            }));
            if !self.destination.fits(batch, &changes) {
                self.destination.apply(std::mem::take(batch)).await?;
            }
            batch.extend(changes);
        }
        Ok(())
    }

    /// Catches up and verifies. Keys that only the destination's clients have changed are reported
    /// and not overwritten, because the applications may have moved there already.
    async fn finish(&mut self) -> Result {
        let revision = self.copy().await?;
        let changed = self.destination.verify().await?;
        if changed.count > 0 {
            return Err(Error::failed(format!(
                "another client has changed or deleted mirrored keys at the destination: \
                 {changed}; starting the mirror again overwrites them"
            )));
        }

        self.destination.warn_about_other_keys();
        let keys = self.destination.state.len();
        eprintln!("Caught up with revision {revision} of the source; mirrored keys: {keys}");
        Ok(())
    }
}
