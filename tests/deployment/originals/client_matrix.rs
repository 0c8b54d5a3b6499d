//! Every client library runs one workload on the original and on Quorate, in plaintext and over TLS
//! with authentication. A step must not take an order of magnitude longer on Quorate.
//!
//! The test looks for stalls, and is not a benchmark. A stall in the protocol repeats, and a lack
//! of CPU time does not, so a row fails only if it fails on new clusters in every attempt. A wrong
//! response fails the test at once.
//!
//! The steps are pipelined writes and reads, a write to a watched key, two events in a row, a 500
//! kB value, 12 s of idleness, and the loss of the leader while the clients use a follower. A step
//! fails if it takes ten times as long as on the original, and at least 5 s. A client fails after
//! three such attempts, or at its first wrong response.

mod driver;
mod libraries;
mod servers;
mod steps;

use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki};
use driver::Driver;
use libraries::Library;
use servers::{Etcd, Implementation, Servers, Transport, ZooKeeper};
use std::time::{Duration, Instant};
use std::{fs, thread};
use steps::Step;

/// Maximum ratio of Quorate's time for a step to the original's.
const SLOWDOWN_MAX: u32 = 10;

/// Lower bound for the original's time, because shorter times depend on the scheduler. The
/// resulting limit is half the interval of the ZooKeeper clients' pings, which end a stall.
const BASELINE_MIN: Duration = Duration::from_millis(500);

/// Timeout for a step on the original, and the highest limit for Quorate.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);

/// Length of the idle period, in which every ZooKeeper client sends a ping.
const IDLE_PERIOD: Duration = Duration::from_secs(12);

const ATTEMPTS: usize = 3;

const BOTH_TRANSPORTS: [Transport; 2] = [Transport::Plaintext, Transport::Tls];

#[test]
fn zookeeper_clients_do_not_stall() {
    let Some(libraries) = libraries::zookeeper() else { return };
    assert_no_stall(&libraries, &BOTH_TRANSPORTS, ZooKeeper::start);
}

/// etcd's authentication applies to the whole cluster, so each transport needs its own.
#[test]
fn etcd_clients_do_not_stall_in_plaintext() {
    let Some(libraries) = libraries::etcd() else { return };
    assert_no_stall(&libraries, &[Transport::Plaintext], Etcd::start);
}

#[test]
fn etcd_clients_do_not_stall_over_tls() {
    let Some(libraries) = libraries::etcd() else { return };
    assert_no_stall(&libraries, &[Transport::Tls], Etcd::start_with_auth);
}

/// The `clients` stage selects this module by its name.
mod rust_clients {
    use super::{BOTH_TRANSPORTS, Etcd, Transport, ZooKeeper, assert_no_stall, libraries};

    #[test]
    #[ignore = "takes minutes to build: `cargo xtask prove` runs it"]
    fn zookeeper_client_crate_does_not_stall() {
        let Some(library) = libraries::zookeeper_crate() else { return };
        assert_no_stall(&[library], &BOTH_TRANSPORTS, ZooKeeper::start);
    }

    #[test]
    #[ignore = "takes minutes to build: `cargo xtask prove` runs it"]
    fn etcd_client_crate_does_not_stall() {
        let Some(libraries) = libraries::etcd_crate().map(|library| [library]) else { return };
        assert_no_stall(&libraries, &[Transport::Plaintext], Etcd::start);
        assert_no_stall(&libraries, &[Transport::Tls], Etcd::start_with_auth);
    }
}

/// One library on one transport.
struct Row<'a> {
    library: &'a Library,
    transport: Transport,
    /// One entry for each failed attempt.
    failures: Vec<String>,
}

impl Row<'_> {
    fn name(&self) -> String {
        format!("{}-{:?}", self.library.name, self.transport)
    }
}

/// One attempt of a row. It ends with its first failed step.
struct Run<'a, 'b> {
    row: &'a mut Row<'b>,
    /// Indexed by [`Implementation`].
    drivers: [Option<Driver>; 2],
    /// The original's time for the current step.
    baseline: Duration,
}

fn assert_no_stall<S: Servers>(
    libraries: &[Library],
    transports: &[Transport],
    start: fn(Implementation, &Pki) -> S,
) {
    let pki = certificates();
    let mut rows: Vec<Row<'_>> = libraries
        .iter()
        .flat_map(|library| {
            transports.iter().map(move |&transport| Row {
                library,
                transport,
                failures: Vec::new(),
            })
        })
        .collect();

    for attempt in 1..=ATTEMPTS {
        run_workload(
            &mut rows,
            Implementation::BOTH.map(|implementation| start(implementation, &pki)),
            &pki,
        );
        rows.retain(|row| row.failures.len() == attempt);
        if rows.is_empty() {
            return;
        }
    }

    let report: Vec<String> = rows
        .iter()
        .map(|row| format!("{}:\n  {}", row.name(), row.failures.join("\n  ")))
        .collect();
    panic!("these clients failed in all {ATTEMPTS} attempts:\n{}", report.join("\n"));
}

/// Runs each step on the original and then on Quorate, so that both meet the same load. All rows
/// run concurrently.
fn run_workload(rows: &mut [Row<'_>], mut clusters: [impl Servers; 2], pki: &Pki) {
    let mut runs: Vec<Run<'_, '_>> = rows
        .iter_mut()
        .map(|row| Run { row, drivers: [None, None], baseline: Duration::ZERO })
        .collect();
    for step in Step::ALL {
        if step == Step::AfterIdlePeriod && !runs.is_empty() {
            thread::sleep(IDLE_PERIOD);
        }
        for (implementation, servers) in Implementation::BOTH.into_iter().zip(&mut clusters) {
            if step == Step::LeaderChange {
                servers.kill_leader();
            }
            let servers = &*servers;
            runs = thread::scope(|scope| {
                let threads: Vec<_> = runs
                    .into_iter()
                    .map(|run| scope.spawn(move || run.advance(step, implementation, servers, pki)))
                    .collect();
                threads
                    .into_iter()
                    .filter_map(|thread| thread.join().expect("responses are correct"))
                    .collect()
            });
        }
    }
}

impl Run<'_, '_> {
    /// Runs a step on one implementation. Returns `None` if the step has failed.
    fn advance(
        mut self,
        step: Step,
        implementation: Implementation,
        servers: &impl Servers,
        pki: &Pki,
    ) -> Option<Self> {
        let name = self.row.name();
        let transport = self.row.transport;
        let driver = self.drivers[implementation as usize].get_or_insert_with(|| {
            servers.create(&driver::keys(&name), transport);
            let certificates = (transport == Transport::Tls).then(|| pki.path(""));
            Driver::spawn(
                &name,
                self.row.library.command().arg(servers.address(transport)).args(certificates),
            )
        });

        let limit = match implementation {
            Implementation::Original => STEP_TIMEOUT,
            Implementation::Quorate => {
                (self.baseline.max(BASELINE_MIN) * SLOWDOWN_MAX).min(STEP_TIMEOUT)
            }
        };
        let start = Instant::now();
        driver.deadline = start + limit;
        let result = step.run(driver, servers);
        let elapsed = start.elapsed();

        if let Err(failure) = result {
            let report = format!(
                "{step:?} on {implementation:?}, after {elapsed:.2?} of {limit:.2?}: {failure}"
            );
            println!("{name}: {report}\n{}", driver.log_tail());
            self.row.failures.push(report);
            return None;
        }
        match implementation {
            Implementation::Original => self.baseline = elapsed,
            Implementation::Quorate => println!(
                "{name}: {step:?}: {elapsed:.2?}, and {:.2?} on the original",
                self.baseline
            ),
        }
        Some(self)
    }
}

/// Returns a CA with the files that the drivers and servers read. The client's certificate names no
/// user, so that only its password gives access.
fn certificates() -> Pki {
    let pki = Pki::new("authority", ECDSA);
    for (name, extensions) in [("server", MEMBER), ("client", CLIENT)] {
        pki.issue(name, name, extensions, "30");
        let pair = ["key", "crt"].map(|extension| {
            fs::read(pki.path(&format!("{name}.{extension}"))).expect("read key pair")
        });
        fs::write(pki.path(&format!("{name}.pem")), pair.concat()).expect("write key store");
    }
    fs::copy(pki.path("ca.crt"), pki.path("ca.pem")).expect("copy CA certificate");
    pki
}
