//! The usage of one member: its samples, its cached results, and the responses to queries.

use crate::cache::{Cache, DataVersion, Requester, lock};
use crate::dominant::{Dominant, huge_bytes_min};
use crate::load::{self, LoadReport, LoadSummary, NOISY_WINDOW_SECONDS};
use crate::prefixes::{KeySyntax, PrefixTree, PrefixTreeBuilder, Row, VisibleLength};
use crate::query::{Query, Response, Subject};
use crate::sampling::{Sample, SampleWindow, Sampled, SampledRequest};
use crate::space::{RankedSpace, Ranking, SpaceReport, SpaceScan};
use consensus::Instant;
use health::Lockout;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Minimum interval between searches for a noisy client.
const NOISY_INTERVAL: Duration = Duration::from_secs(1);

/// All methods must be given times from the same clock.
pub struct Usage {
    syntax: KeySyntax,
    huge_bytes_min: u64,
    samples: Arc<Mutex<SampleWindow>>,
    /// The latest result, and its expiry.
    noisy_client: Mutex<(Option<Dominant>, Instant)>,
    /// The lockouts of the latest facts, and their names.
    lockouts: Mutex<Vec<(Lockout, Vec<String>)>>,
    load: Cache<LoadSummary>,
    space: Cache<PrefixTree<RankedSpace>>,
}

impl Usage {
    pub fn new(syntax: KeySyntax, quota_bytes: Option<u64>) -> Usage {
        Usage {
            syntax,
            huge_bytes_min: huge_bytes_min(quota_bytes),
            samples: Arc::default(),
            noisy_client: Mutex::default(),
            lockouts: Mutex::default(),
            load: Cache::new(),
            space: Cache::new(),
        }
    }

    /// Stores a request that [`crate::sample`] has selected.
    pub fn record(&self, sampled: Sampled, request: &SampledRequest<'_>) {
        let sample = Arc::new(Sample::new(sampled, request, self.syntax));
        lock(&self.samples).insert(sample);
    }

    /// Responds to an administrator with a [`Response`] in JSON. The server must run the returned
    /// scan over the query's prefix.
    pub fn respond(
        &self,
        now: Instant,
        query: &Query,
        version: DataVersion,
        visible: VisibleLength<'_>,
        names_clients: bool,
    ) -> (String, Option<SpaceScan>) {
        let redact = |report| {
            if names_clients {
                report
            } else {
                LoadReport { clients: Vec::new(), hosts: Vec::new(), ..report }
            }
        };
        match query.subject {
            Subject::Load => (
                self.load(now, query)
                    .map(|load| redact(load.report(self.syntax, query.limit, visible)))
                    .json(),
                None,
            ),
            Subject::Lockouts => {
                let named = if names_clients { lock(&self.lockouts).clone() } else { Vec::new() };
                (Response::current(named).json(), None)
            }
            Subject::NoisyClient => {
                let client = self.noisy_client(now);
                let visible_clients =
                    if names_clients { Vec::from_iter(client) } else { Vec::new() };
                (Response::current(visible_clients).json(), None)
            }
            Subject::Space | Subject::Count => {
                let ranking =
                    if query.subject == Subject::Count { Ranking::Count } else { Ranking::Size };
                let (response, scan) =
                    self.space(now, &query.prefix, ranking, version, Requester::Top);
                let report = |tree: Arc<PrefixTree<RankedSpace>>| {
                    let rows = tree.redact(visible).rows(self.syntax, query.limit);
                    let prefixes = rows.into_iter().map(Row::without_weights).collect();
                    SpaceReport { total: tree.total.space, prefixes }
                };
                (response.map(report).json(), scan)
            }
            Subject::HugePrefix if version.bytes < self.huge_bytes_min => {
                (Response::current(Vec::<Dominant>::new()).json(), None)
            }
            Subject::HugePrefix => {
                let (response, scan) =
                    self.space(now, &query.prefix, Ranking::Size, version, Requester::Status);
                (
                    response
                        .map(|tree| Vec::from_iter(self.find_huge(&tree.redact(visible))))
                        .json(),
                    scan,
                )
            }
        }
    }

    /// Returns the form for public facts, and keeps the names for administrators.
    pub fn anonymize(&self, mut lockouts: Vec<Lockout>) -> Vec<Lockout> {
        let split = |lockout: &mut Lockout| {
            let names = std::mem::take(&mut lockout.names);
            (lockout.clone(), names)
        };
        *lock(&self.lockouts) = lockouts.iter_mut().map(split).collect();
        lockouts
    }

    /// The noisy client for the verdict. Any viewer may cause this call.
    pub fn noisy_client(&self, now: Instant) -> Option<Dominant> {
        let mut cached = lock(&self.noisy_client);
        if now >= cached.1 {
            let (samples, _) = lock(&self.samples).recent(now, NOISY_WINDOW_SECONDS);
            *cached = (load::noisy_client(&samples), now + NOISY_INTERVAL);
        }
        cached.0.clone()
    }

    /// The huge prefix for the verdict, as of the last scan. Any viewer may cause this call. The
    /// server must run the returned scan over all keys.
    pub fn huge_prefix(
        &self,
        now: Instant,
        version: DataVersion,
    ) -> (Option<Dominant>, Option<SpaceScan>) {
        if version.bytes < self.huge_bytes_min {
            return (None, None);
        }
        let (response, scan) = self.space(now, b"", Ranking::Size, version, Requester::Viewer);
        (response.result.and_then(|tree| self.find_huge(&tree)), scan)
    }

    fn find_huge(&self, tree: &PrefixTree<RankedSpace>) -> Option<Dominant> {
        let node = tree.dominant().filter(|node| node.total.space.bytes >= self.huge_bytes_min)?;
        Some(Dominant {
            name: self.syntax.display(&node.prefix),
            amount: node.total.space.bytes,
            total: tree.total.space.bytes,
            is_bytes: true,
            history_bytes: node.total.space.history_bytes,
        })
    }

    fn space(
        &self,
        now: Instant,
        prefix: &[u8],
        ranking: Ranking,
        version: DataVersion,
        requester: Requester,
    ) -> (Response<Arc<PrefixTree<RankedSpace>>>, Option<SpaceScan>) {
        let base = self.base(prefix);
        let (response, job) =
            self.space.get(now, (base.clone(), ranking as u64), version, requester);
        (
            response,
            job.map(|job| SpaceScan {
                builder: PrefixTreeBuilder::new(self.syntax, &base),
                job,
                ranking,
            }),
        )
    }

    fn load(&self, now: Instant, query: &Query) -> Response<Arc<LoadSummary>> {
        let base = self.base(&query.prefix);
        let window = query.window_seconds;
        let syntax = self.syntax;
        let version = DataVersion { position: now.as_nanos(), bytes: 0 };
        let (response, job) = self.load.get(now, (base.clone(), window), version, Requester::Top);
        if let Some(mut job) = job {
            let samples = self.samples.clone();
            // If no thread is available, the job is dropped, and the caller's next poll tries
            // again.
            let _ = std::thread::Builder::new().name("top-load".to_owned()).spawn(move || {
                let started = std::time::Instant::now();
                let (samples, seconds) = lock(&samples).recent(now, window);
                let summary = LoadSummary::new(&samples, seconds, syntax, &base);
                job.account(started.elapsed());
                job.finish(summary);
            });
        }
        response
    }

    fn base(&self, prefix: &[u8]) -> Vec<u8> {
        let mut base = prefix.to_vec();
        self.syntax.terminate(&mut base);
        base
    }
}
