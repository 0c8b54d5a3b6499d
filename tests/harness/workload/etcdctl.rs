//! The etcdctl processes of one round.
//!
//! Each member has a watch, a lease keep-alive, the holder of one lock and the rival for another.
//! They know only this member: with several endpoints, chance would decide which of them meet the
//! fault.

mod command;
mod traffic;

use super::Workload;
use crate::harness::history::{History, Hold};
use crate::harness::process::Process;
use crate::harness::report::Outcome;
use crate::harness::{Cluster, Surge};
use crate::support::wait;
use command::{Etcdctl, revision};
use std::thread;
use std::time::{Duration, Instant};
use traffic::Traffic;

const HERD_SIZE: usize = 250;
/// The number of a herd's clients that start together.
const HERD_BATCH: usize = 25;
/// The number of watches that the pipeline opens at once, each for one large value.
const PIPELINE_DEPTH: usize = 400;
const LARGE_VALUE_BYTES: usize = 100_000;
/// The time that the clients together get to recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct Processes(Option<Clients>);

impl Workload for Processes {
    fn start(&mut self, cluster: &Cluster, round: usize, surge: Surge, focus: usize) {
        self.0 = Some(Clients::start(Etcdctl::new(cluster), round, surge, focus));
    }

    fn on_fault(&mut self) {
        if let Some(Clients { pipeline: Some((client, revision)), .. }) = &mut self.0 {
            (0..PIPELINE_DEPTH)
                .for_each(|_| client.process.send(&format!("watch --rev={revision} large")));
        }
    }

    fn finish(&mut self) -> History {
        self.0.take().expect("the clients are running").finish()
    }
}

struct Clients {
    etcdctl: Etcdctl,
    /// The prefix of this round's writes.
    prefix: String,
    focus: usize,
    traffic: Traffic,
    watches: [Client; 3],
    keep_alives: [Client; 3],
    locks: [Lock; 3],
    herd: Vec<Client>,
    /// An interactive watch, and the revision of the large value.
    pipeline: Option<(Client, u64)>,
}

struct Client {
    name: &'static str,
    member: usize,
    process: Process,
}

struct Lock {
    name: String,
    holder: Client,
    acquired_at: u64,
    rival: Client,
}

impl Clients {
    fn start(etcdctl: Etcdctl, round: usize, surge: Surge, focus: usize) -> Clients {
        let spawn = |name, member, arguments: &[&str]| Client {
            name,
            member,
            process: etcdctl.spawn(Some(member), arguments),
        };
        let from = format!(
            "--rev={}",
            revision(&etcdctl.run(None, &["put", "herd", "before", "-w=json"]))
        );
        let mut herd = Vec::new();
        while surge == Surge::Herd && herd.len() < HERD_SIZE {
            herd.extend((0..HERD_BATCH).map(|_| spawn("herd", focus, &["watch", "herd", &from])));
            herd.iter().for_each(Client::wait_for_output);
        }
        let pipeline = (surge == Surge::Pipelines).then(|| {
            let large = revision(
                &etcdctl.run(None, &["put", "large", &"x".repeat(LARGE_VALUE_BYTES), "-w=json"]),
            );
            (spawn("pipeline", focus, &["watch", "--interactive"]), large)
        });
        let prefix = format!("writes/{round}/");
        let mut traffic = Traffic::start(&etcdctl, &prefix);
        let watches =
            [0, 1, 2].map(|member| spawn("watch", member, &["watch", "--prefix", &prefix, &from]));
        let keep_alives = [0, 1, 2].map(|member| {
            let granted = etcdctl.run(Some(member), &["lease", "grant", "10"]);
            spawn(
                "keep-alive",
                member,
                &["lease", "keep-alive", granted.split(' ').nth(1).expect("lease id")],
            )
        });
        let locks = [0, 1, 2].map(|member| {
            let name = format!("locks/{round}/{member}");
            let holder = spawn("lock holder", member, &["lock", &name]);
            holder.wait_for_output();
            Lock {
                acquired_at: traffic.now(),
                rival: spawn("lock rival", (member + 1) % 3, &["lock", &name]),
                name,
                holder,
            }
        });
        wait("the rivals", || {
            keys(&etcdctl, None, &format!("locks/{round}/")).len() == 2 * locks.len()
        });
        watches.iter().chain(&keep_alives).for_each(Client::wait_for_output);
        traffic.wait_for_write();
        Clients { etcdctl, prefix, focus, traffic, watches, keep_alives, locks, herd, pipeline }
    }

    fn finish(mut self) -> History {
        let last_key = self.traffic.wait_for_write();
        let renewed = self.keep_alives.each_ref().map(|client| client.process.stdout_bytes());
        self.etcdctl.run(Some(self.focus), &["put", "herd", "after"]);
        let history = self.traffic.stop();
        let mut recovery = Recovery { deadline: Instant::now() + RECOVERY_TIMEOUT, history };
        for client in &mut self.watches {
            recovery.expect(client, Outcome::EndedWatch, |process| {
                process.stdout().lines().any(|line| line == last_key)
            });
        }
        for client in &mut self.herd {
            recovery
                .expect(client, Outcome::EndedWatch, |process| process.stdout().contains("after"));
        }
        if let Some((client, _)) = &mut self.pipeline {
            let bytes = (PIPELINE_DEPTH * LARGE_VALUE_BYTES) as u64;
            recovery.expect(client, Outcome::EndedWatch, |process| process.stdout_bytes() >= bytes);
        }
        for (client, bytes) in self.keep_alives.iter_mut().zip(renewed) {
            recovery.expect(client, Outcome::Expiry, |process| {
                process.stdout()[bytes as usize..].contains("keepalived")
            });
        }
        // The rivals can make progress only from now on.
        recovery.deadline = Instant::now() + RECOVERY_TIMEOUT;
        self.locks
            .iter_mut()
            .for_each(|lock| lock.hand_over(&self.etcdctl, &self.traffic, &mut recovery));
        let mut history = recovery.history;
        self.check_watches(&mut history);
        history.stored = (0..3)
            .map(|member| keys(&self.etcdctl, Some(member), "writes/").into_iter().collect())
            .collect();
        history
    }

    /// Every watch must have delivered the writes once each and in order, up to the point where it
    /// ended.
    fn check_watches(&self, history: &mut History) {
        let outputs = self.watches.each_ref().map(|client| client.process.stdout());
        let written = keys(&self.etcdctl, None, &self.prefix);
        for output in outputs {
            let complete_lines =
                output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
            let seen: Vec<String> = complete_lines
                .filter(|line| line.starts_with(&self.prefix))
                .map(str::to_owned)
                .collect();
            if !written.starts_with(&seen) {
                history.violation(
                    Outcome::OrderViolation,
                    format!("a watch delivered {seen:?} of {written:?}"),
                );
            }
        }
    }
}

impl Client {
    fn wait_for_output(&self) {
        wait(&format!("the {} to start", self.name), || self.process.stdout_bytes() > 0);
    }
}

impl Lock {
    /// Releases the lock, which the rival must then get.
    fn hand_over(&mut self, etcdctl: &Etcdctl, traffic: &Traffic, recovery: &mut Recovery) {
        // etcdctl learns of an expiry late, so a client counts as a holder only up to a read that
        // still finds its key.
        let confirm = |client: &Client, start: u64| {
            let key = client.process.stdout().lines().next()?.to_owned();
            let end = traffic.now();
            keys(etcdctl, None, &self.name).contains(&key).then(|| Hold {
                lock: self.name.clone(),
                start,
                end,
            })
        };
        let rival_hold = confirm(&self.rival, traffic.now());
        let hold = confirm(&self.holder, self.acquired_at);
        if hold.is_none() || self.holder.process.has_exited() {
            recovery.history.harm(Outcome::Expiry, self.holder.name, Some(self.holder.member));
        }
        recovery.history.holds.extend(hold.into_iter().chain(rival_hold));
        self.holder.process.interrupt();
        recovery.expect(&mut self.rival, Outcome::EndedWatch, |process| process.stdout_bytes() > 0);
    }
}

struct Recovery {
    deadline: Instant,
    history: History,
}

impl Recovery {
    /// Waits until the client has recovered. If it exits instead, records `on_exit`.
    fn expect(
        &mut self,
        client: &mut Client,
        on_exit: Outcome,
        has_recovered: impl Fn(&Process) -> bool,
    ) {
        while !client.process.has_exited() {
            if has_recovered(&client.process) {
                return;
            } else if Instant::now() > self.deadline {
                return self.history.harm(Outcome::NoRecovery, client.name, Some(client.member));
            }
            thread::sleep(Duration::from_millis(100));
        }
        self.history.client_log +=
            &format!("{} at m{}:\n{}", client.name, client.member + 1, client.process.stderr());
        self.history.harm(on_exit, client.name, Some(client.member));
    }
}

/// Reads the keys under `prefix`, in the order of their writes.
fn keys(etcdctl: &Etcdctl, member: Option<usize>, prefix: &str) -> Vec<String> {
    let output =
        etcdctl.run(member, &["get", prefix, "--prefix", "--keys-only", "--sort-by=MODIFY"]);
    output.split_whitespace().map(str::to_owned).collect()
}
