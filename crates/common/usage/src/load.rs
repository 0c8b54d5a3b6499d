//! Estimates the load by client and prefix from the samples.

use crate::dominant::Dominant;
use crate::names::escape;
use crate::prefixes::{
    KeySyntax, Measure, PrefixTree, PrefixTreeBuilder, ROWS_MAX, Row, VisibleLength,
};
use crate::sampling::{Sample, WeightedSample};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Width of the reported error, in standard deviations.
const ERROR_DEVIATIONS: f64 = 3.0;
/// Minimum number of samples, and share of its host's load, for a connection to get its own row.
const CONNECTION_SAMPLES_MIN: usize = 8;
const CONNECTION_SHARE_MIN: f64 = 0.02;

/// The period in which a noisy client must exceed one of the following minimums.
pub(crate) const NOISY_WINDOW_SECONDS: u64 = 15;
const NOISY_REQUESTS_MIN: f64 = 500.0;
const NOISY_BYTES_MIN: f64 = 20e6;
/// Lower than the minimum of requests, because a script that starts a process for each request is
/// slow.
const NOISY_CONNECTIONS_MIN: usize = 75;
/// Minimum share of a noisy client. Above one half, so that neither of two equal clients is named.
const NOISY_SHARE_MIN: f64 = 0.6;
/// Minimum number of seconds in which a noisy client was active. One burst is not noise.
const NOISY_SECONDS_MIN: usize = 3;

/// Estimated totals. An error is three standard deviations, and zero if every request was counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Load {
    pub requests: u64,
    pub requests_error: u64,
    /// Of requests and responses.
    pub bytes: u64,
    pub bytes_error: u64,
}

/// One connection, or several of one host.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClientLoad {
    /// With the port for a single connection.
    pub client: String,
    pub user: Option<String>,
    /// The number of connections in the sample.
    pub connections: usize,
    /// The operation that makes the most load.
    pub operation: String,
    /// The prefix that dominates the client's load.
    pub prefix: Option<String>,
    #[serde(flatten)]
    pub load: Load,
}

/// The recent load of one member.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct LoadReport {
    pub seconds: f64,
    pub samples: usize,
    pub total: Load,
    pub clients: Vec<ClientLoad>,
    pub hosts: Vec<ClientLoad>,
    pub prefixes: Vec<Row<Load>>,
}

/// The cached form of a [`LoadReport`], before it is limited to what a caller may see.
pub(crate) struct LoadSummary {
    seconds: f64,
    samples: usize,
    clients: Vec<ClientSummary>,
    hosts: Vec<ClientSummary>,
    total: Estimate,
    prefixes: PrefixTree<Estimate>,
}

struct ClientSummary {
    row: ClientLoad,
    prefix: Option<Vec<u8>>,
}

/// Horvitz-Thompson estimates and their variances.
#[derive(Clone, Copy, Default)]
struct Estimate {
    requests: f64,
    requests_variance: f64,
    bytes: f64,
    bytes_variance: f64,
    /// The share of all requests plus the share of all bytes.
    weight: f64,
}

type Entry<'a> = (&'a Sample, Estimate);
type Group<'a> = Vec<&'a Entry<'a>>;

impl LoadSummary {
    pub(crate) fn new(
        samples: &[WeightedSample],
        seconds: f64,
        syntax: KeySyntax,
        base: &[u8],
    ) -> LoadSummary {
        let is_unfiltered = syntax == KeySyntax::Paths && base == b"/";
        let entries = estimate(
            samples.iter().filter(|(sample, _)| is_unfiltered || sample.key.starts_with(base)),
        );
        let all: Group<'_> = entries.iter().collect();
        let hosts = hosts(&all);
        let clients = ranked(hosts.iter().flat_map(clients).collect());
        let summarize = |group: &Group<'_>, with_port| ClientSummary {
            row: describe(group, with_port),
            prefix: prefixes(group, syntax, base).dominant().map(|node| node.prefix.clone()),
        };
        LoadSummary {
            seconds,
            samples: all.len(),
            clients: clients.iter().take(ROWS_MAX).map(|client| summarize(client, true)).collect(),
            hosts: hosts.iter().take(ROWS_MAX).map(|host| summarize(host, false)).collect(),
            total: sum(&all),
            prefixes: prefixes(&all, syntax, base),
        }
    }

    pub(crate) fn report(
        &self,
        syntax: KeySyntax,
        limit: usize,
        visible: VisibleLength<'_>,
    ) -> LoadReport {
        fn round(Row { prefix, remainder, amount, children }: Row<Estimate>) -> Row<Load> {
            Row {
                prefix,
                remainder,
                amount: amount.round(),
                children: children.into_iter().map(round).collect(),
            }
        }
        let row = |ClientSummary { row, prefix }: &ClientSummary| ClientLoad {
            prefix: prefix.as_ref().map(|prefix| syntax.display(&prefix[..visible(prefix)])),
            ..row.clone()
        };
        LoadReport {
            seconds: self.seconds,
            samples: self.samples,
            total: self.total.round(),
            clients: self.clients.iter().take(limit).map(row).collect(),
            hosts: self.hosts.iter().take(limit).map(row).collect(),
            prefixes: self
                .prefixes
                .redact(visible)
                .rows(syntax, limit)
                .into_iter()
                .map(round)
                .collect(),
        }
    }
}

/// The connection, user or host that makes most of a considerable load, with its rate per second.
pub(crate) fn noisy_client(samples: &[WeightedSample]) -> Option<Dominant> {
    let entries = estimate(samples.iter());
    let all: Group<'_> = entries.iter().collect();
    let total = sum(&all);
    let mut hosts = hosts(&all);
    // The weights add up to 2, so no other host can reach the minimum share.
    hosts.truncate(3);
    let users = |host| group_by(host, |sample| &sample.user);
    let candidates: Vec<_> = hosts
        .iter()
        .flat_map(|host| [clients(host), users(host), vec![host.clone()]])
        .flatten()
        .collect();
    candidates.iter().find_map(|group| {
        let own = sum(group);
        let keyed_connections =
            || distinct(group, |sample| if sample.key.is_empty() { None } else { sample.client });
        let by_requests = own.requests >= NOISY_SHARE_MIN * total.requests
            && (own.requests >= NOISY_REQUESTS_MIN || keyed_connections() >= NOISY_CONNECTIONS_MIN);
        if !by_requests && own.bytes < NOISY_BYTES_MIN.max(NOISY_SHARE_MIN * total.bytes) {
            return None;
        }
        let seconds = Some(distinct(group, Sample::second))
            .filter(|&seconds| seconds >= NOISY_SECONDS_MIN)? as f64;
        let ClientLoad { client, user, connections, .. } = describe(group, true);
        let amount =
            |estimate: Estimate| if by_requests { estimate.requests } else { estimate.bytes };
        let operations = group_by(group, |sample| sample.operation);
        let operation =
            operations.iter().max_by_key(|calls| amount(sum(calls)) as u64)?[0].0.operation;
        let user = user.map(|user| format!("user {user}, ")).unwrap_or_default();
        let connections =
            if connections > 1 { format!("{connections} connections, ") } else { String::new() };
        Some(Dominant {
            name: format!("{client} ({user}{connections}mostly {operation})"),
            amount: (amount(own) / seconds) as u64,
            total: (amount(total) / seconds) as u64,
            is_bytes: !by_requests,
            history_bytes: 0,
        })
    })
}

fn estimate<'a>(samples: impl Iterator<Item = &'a WeightedSample>) -> Vec<Entry<'a>> {
    let mut entries = Vec::new();
    let mut total = Estimate::default();
    for (sample, factor) in samples {
        let requests = f64::from(!sample.is_continuation);
        let bytes = sample.sampled.bytes as f64;
        let variance = factor * (factor - 1.0);
        let estimate = Estimate {
            requests: requests * factor,
            requests_variance: requests * variance,
            bytes: bytes * factor,
            bytes_variance: bytes * bytes * variance,
            weight: 0.0,
        };
        total.add(&estimate);
        entries.push((&**sample, estimate));
    }
    for (_, estimate) in &mut entries {
        estimate.weight =
            estimate.requests / total.requests.max(1.0) + estimate.bytes / total.bytes.max(1.0);
    }
    entries
}

fn hosts<'a>(all: &Group<'a>) -> Vec<Group<'a>> {
    group_by(all, |sample| sample.client.map(|address| address.ip()))
}

/// Splits a host's samples by user and busy connection. A user's other connections form one client,
/// which may be reconnecting.
fn clients<'a>(host: &Group<'a>) -> Vec<Group<'a>> {
    let mut clients = Vec::new();
    let weight_min = CONNECTION_SHARE_MIN * sum(host).weight;
    for user in group_by(host, |sample| &sample.user) {
        let (busy, others): (Vec<_>, Vec<_>) =
            group_by(&user, |sample| sample.client.map(|address| address.port()))
                .into_iter()
                .partition(|connection| {
                    connection.len() >= CONNECTION_SAMPLES_MIN
                        && sum(connection).weight >= weight_min
                });
        clients.extend(busy);
        clients.extend((!others.is_empty()).then(|| others.concat()));
    }
    clients
}

fn describe(group: &Group<'_>, with_port: bool) -> ClientLoad {
    let first = group[0].0;
    let connections = distinct(group, |sample| sample.client);
    let has_one_user =
        !first.user.is_empty() && group.iter().all(|(sample, _)| sample.user == first.user);
    ClientLoad {
        client: match first.client {
            Some(address) if with_port && connections == 1 => address.to_string(),
            Some(address) => address.ip().to_string(),
            None => "unix".to_owned(),
        },
        user: has_one_user.then(|| escape(&first.user)),
        connections,
        operation: group_by(group, |sample| sample.operation)[0][0].0.operation.to_owned(),
        prefix: None,
        load: sum(group).round(),
    }
}

fn prefixes(group: &Group<'_>, syntax: KeySyntax, base: &[u8]) -> PrefixTree<Estimate> {
    let mut keyed: Vec<_> = group
        .iter()
        .filter(|(sample, _)| !sample.key.is_empty() && sample.key.starts_with(base))
        .collect();
    keyed.sort_unstable_by(|(a, _), (b, _)| a.key.cmp(&b.key));
    let mut builder = PrefixTreeBuilder::new(syntax, base);
    keyed.into_iter().for_each(|(sample, estimate)| builder.add(&sample.key, estimate));
    builder.finish()
}

/// Returns nonempty groups, heaviest first.
fn group_by<'a, K: Ord>(group: &Group<'a>, key: impl Fn(&'a Sample) -> K) -> Vec<Group<'a>> {
    let mut sorted = group.clone();
    sorted.sort_unstable_by_key(|entry| key(entry.0));
    ranked(sorted.chunk_by(|a, b| key(a.0) == key(b.0)).map(<[_]>::to_vec).collect())
}

fn ranked(mut groups: Vec<Group<'_>>) -> Vec<Group<'_>> {
    // The bits of nonnegative floats have the same order as their values.
    groups.sort_by_cached_key(|group| std::cmp::Reverse(sum(group).weight.to_bits()));
    groups
}

fn distinct<K: Ord>(group: &Group<'_>, key: impl Fn(&Sample) -> K) -> usize {
    group.iter().map(|entry| key(entry.0)).collect::<BTreeSet<_>>().len()
}

fn sum(group: &Group<'_>) -> Estimate {
    let mut total = Estimate::default();
    group.iter().for_each(|(_, estimate)| total.add(estimate));
    total
}

impl Estimate {
    fn round(&self) -> Load {
        let error = |variance: f64| (ERROR_DEVIATIONS * variance.sqrt()).ceil() as u64;
        Load {
            requests: self.requests.round() as u64,
            requests_error: error(self.requests_variance),
            bytes: self.bytes.round() as u64,
            bytes_error: error(self.bytes_variance),
        }
    }
}

impl Measure for Estimate {
    fn add(&mut self, other: &Estimate) {
        self.requests += other.requests;
        self.requests_variance += other.requests_variance;
        self.bytes += other.bytes;
        self.bytes_variance += other.bytes_variance;
        self.weight += other.weight;
    }

    fn weight(&self) -> f64 {
        self.weight
    }
}
