//! `check perf` and `check datascale`, with the workloads and thresholds of Go's etcdctl.

use super::Context;
use crate::args::etcdctl::{CheckArgs, CheckCommand, Load};
use crate::args::kv::KeyRangeArgs;
use crate::connection::Client;
use crate::connection::endpoint::http_connector;
use crate::error::{Error, Result};
use crate::output::Response;
use bytes::Bytes;
use cli::signals::Signals;
use etcd_wire::pb::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, PutRequest, RangeRequest,
};
use futures_util::future::join_all;
use indicatif::ProgressBar;
use runtime::clock::random_u64;
use runtime::status_client::StatusClient;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;

const PERF_DURATION: Duration = Duration::from_secs(60);
/// Maximum lag behind the schedule that the writers may make up. It covers the timer's resolution,
/// but not a stall.
const CATCH_UP_MAX: Duration = Duration::from_millis(10);
/// Minimum timeout for the writes and the cleanup.
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// Number of connections that the writers share.
const CONNECTIONS: usize = 15;

pub(crate) async fn run(ctx: &Context, command: CheckCommand) -> Result {
    let (CheckCommand::Perf(args) | CheckCommand::Datascale(args)) = &command;
    let (writers, writes_per_second, keys) = match args.load {
        Load::S => (50, 150, 10_000),
        Load::M => (200, 1000, 100_000),
        Load::L => (500, 8000, 1_000_000),
        Load::Xl => (1000, 15_000, 3_000_000),
    };
    let check = Check::prepare(ctx, args, writers).await?;
    let passed = match command {
        CheckCommand::Perf(_) => check.perf(writes_per_second).await?,
        CheckCommand::Datascale(_) => check.datascale(keys).await?,
    };
    if passed { Ok(()) } else { Err(Error::reported()) }
}

struct Check<'a> {
    ctx: &'a Context,
    args: &'a CheckArgs,
    clients: Vec<Client>,
    writers: usize,
}

impl<'a> Check<'a> {
    async fn prepare(ctx: &'a Context, args: &'a CheckArgs, writers: usize) -> Result<Check<'a>> {
        let mut client = ctx.client()?;
        let (key, range_end) = KeyRangeArgs::of_prefix(&args.prefix).bounds();
        let request = RangeRequest { key, range_end, limit: 1, ..Default::default() };
        if !client.read(async |rpc| rpc.kv().range(request.clone()).await).await?.kvs.is_empty() {
            let prefix = String::from_utf8_lossy(&args.prefix);
            return Err(Error::invalid_input(format!(
                "prefix {prefix:?} has keys. Delete with 'etcdctl del --prefix {prefix}' first"
            )));
        }
        client.policy.timeout = client.policy.timeout.max(REQUEST_TIMEOUT_MIN);
        let clients: Vec<_> = (0..CONNECTIONS).map(|index| client.starting_at(index)).collect();
        for client in &clients {
            client.connect().await?;
        }
        Ok(Check { ctx, args, clients, writers })
    }

    async fn perf(&self, writes_per_second: u32) -> Result<bool> {
        let start = Instant::now();
        let bar = ProgressBar::new(PERF_DURATION.as_secs());
        let next = Cell::new(start);
        let schedule = || {
            bar.set_position(start.elapsed().as_secs());
            let at = next.get().max(Instant::now() - CATCH_UP_MAX);
            next.set(at + Duration::from_secs(1) / writes_per_second);
            (at < start + PERF_DURATION).then_some(at)
        };
        let results = self.write(256, 1024, schedule).await;
        let elapsed = start.elapsed();
        bar.finish_and_clear();
        self.clean_up().await?;
        let mut passed = results.report_errors();
        for (is_met, line) in results.verdicts(elapsed, writes_per_second) {
            passed &= is_met;
            println!("{line}");
        }
        println!("{}", if passed { "PASS" } else { "FAIL" });
        Ok(passed)
    }

    async fn datascale(&self, keys: u64) -> Result<bool> {
        let before = self.resident_bytes("before").await?;
        println!(
            "Start data scale check for work load [{keys} key-value pairs, 1024 bytes per \
             key-value, {} concurrent clients].",
            self.writers
        );
        let start = Instant::now();
        let bar = ProgressBar::new(keys);
        let schedule = || {
            if bar.position() >= keys {
                return None;
            }
            bar.inc(1);
            Some(start)
        };
        let results = self.write(512, 512, schedule).await;
        let was_interrupted = bar.position() < keys;
        bar.finish_and_clear();
        let after = self.resident_bytes("after").await;
        self.clean_up().await?;
        if was_interrupted {
            return Err(Error::failed("the check was interrupted"));
        }
        let passed = results.report_errors();
        if passed {
            println!(
                "PASS: Approximate system memory used : {:.2} MB.",
                (after? - before) / f64::from(1 << 20)
            );
        }
        Ok(passed)
    }

    /// Writes a random key at each time that `schedule` returns, until it ends or a signal arrives.
    async fn write(
        &self,
        key_bytes: usize,
        value_bytes: usize,
        schedule: impl Fn() -> Option<Instant>,
    ) -> Results {
        let results = RefCell::new(Results::default());
        let is_interrupted = Cell::new(false);
        let mut signals = Signals::listen();
        let value = Bytes::from(vec![0; value_bytes]);
        let writer = async |client: &Client| {
            while !is_interrupted.get()
                && let Some(at) = schedule()
            {
                tokio::time::sleep_until(at).await;
                let mut key = [&self.args.prefix[..], &random_u64().to_be_bytes()].concat();
                key.resize(self.args.prefix.len() + key_bytes, 0);
                let request =
                    PutRequest { key: key.into(), value: value.clone(), ..Default::default() };
                let start = Instant::now();
                match client.write(async |rpc| rpc.kv().put(request.clone()).await).await {
                    Ok(_) => results.borrow_mut().latencies.push(start.elapsed().as_secs_f64()),
                    Err(error) => {
                        *results.borrow_mut().errors.entry(error.message).or_default() += 1
                    }
                }
            }
        };
        let mut writers = pin!(join_all(
            (0..self.writers).map(|index| writer(&self.clients[index % CONNECTIONS]))
        ));
        tokio::select! {
            _ = &mut writers => {}
            () = signals.wait_for_shutdown() => {
                // Wait for the writes in flight, or the cleanup could miss their keys.
                is_interrupted.set(true);
                writers.await;
            }
        }
        results.take()
    }

    async fn clean_up(&self) -> Result {
        let client = &self.clients[0];
        let (key, range_end) = KeyRangeArgs::of_prefix(&self.args.prefix).bounds();
        let request = DeleteRangeRequest { key, range_end, prev_kv: false };
        let deleted = client.write(async |rpc| rpc.kv().delete_range(request.clone()).await).await;
        let deleted = deleted.map_err(|error| {
            error.reword(|message| format!("cannot delete the test keys: {message}"))
        })?;
        if self.args.auto_compact {
            let revision = deleted.header().revision;
            println!("Compacting with revision {revision}");
            client
                .write(async |rpc| {
                    rpc.kv().compact(CompactionRequest { revision, physical: true }).await
                })
                .await?;
            println!("Compacted with revision {revision}");
        }
        if self.args.auto_defrag {
            for (endpoint, client) in self.ctx.connection.endpoints.iter().zip(client.split()) {
                println!("Defragmenting {endpoint:?}");
                client
                    .write(async |rpc| rpc.maintenance().defragment(DefragmentRequest {}).await)
                    .await?;
                println!("Defragmented {endpoint:?}");
            }
        }
        Ok(())
    }

    async fn resident_bytes(&self, when: &str) -> Result<f64> {
        const METRIC: &str = "process_resident_memory_bytes";
        let http =
            StatusClient::new(http_connector(&self.ctx.connection.tls).map_err(Error::usage)?);
        let metrics = http
            .metrics(&self.clients[0].endpoints[0].url, REQUEST_TIMEOUT_MIN)
            .await
            .unwrap_or_default();
        metrics.lines().find_map(|line| line.strip_prefix(METRIC)?.trim().parse().ok()).ok_or_else(
            || {
                println!("FAIL: Could not read {METRIC} {when} the put operations.");
                Error::reported()
            },
        )
    }
}

#[derive(Default)]
struct Results {
    /// Seconds that each successful write took.
    latencies: Vec<f64>,
    errors: BTreeMap<String, u64>,
}

impl Results {
    /// Prints the errors, and returns whether there were none.
    fn report_errors(&self) -> bool {
        if !self.errors.is_empty() {
            println!("FAIL: too many errors");
        }
        self.errors.iter().for_each(|(error, count)| println!("FAIL: ERROR({error}) -> {count}"));
        self.errors.is_empty()
    }

    /// For each threshold, returns whether it is met, and the line to print.
    fn verdicts(&self, elapsed: Duration, target_rate: u32) -> [(bool, String); 3] {
        let count = self.latencies.len() as f64;
        let rate = count / elapsed.as_secs_f64();
        let slowest = self.latencies.iter().copied().fold(0.0, f64::max);
        let mean = self.latencies.iter().sum::<f64>() / count;
        let deviation = self
            .latencies
            .iter()
            .fold(0.0, |sum, latency| sum + (latency - mean).powi(2) / count)
            .sqrt();
        [
            (
                rate > 0.9 * f64::from(target_rate),
                "Throughput is",
                "FAIL: Throughput too low:",
                format!("{rate:.0} writes/s"),
            ),
            (
                slowest <= 0.5,
                "Slowest request took",
                "Slowest request took too long:",
                format!("{slowest:.6}s"),
            ),
            (deviation <= 0.1, "Stddev is", "Stddev too high:", format!("{deviation:.6}s")),
        ]
        .map(|(passed, success, failure, value)| {
            let line = if passed {
                format!("PASS: {success} {value}")
            } else {
                format!("{failure} {value}")
            };
            (passed, line)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_threshold_fails_on_its_own() {
        for (latencies, expected) in [
            (vec![0.01; 10], [true, true, true]),
            (vec![0.01; 9], [false, true, true]),
            (vec![0.51; 10], [true, false, true]),
            ([0.01, 0.3].repeat(5), [true, true, false]),
        ] {
            let verdicts =
                Results { latencies, ..Results::default() }.verdicts(Duration::from_secs(1), 10);
            assert_eq!(verdicts.map(|(passed, _)| passed), expected);
        }
    }
}
