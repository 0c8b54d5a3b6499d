//! The workload of every client.

use super::driver::{Driver, Failure};
use super::servers::Servers;
use std::thread;
use std::time::{Duration, Instant};

/// Repetitions within a step, because some stalls depend on which responses are ready together.
const ROUNDS: usize = 3;

/// Number of writes, and of reads, that are in flight together.
const PIPELINE_DEPTH: usize = 20;

/// Size of a value that fills many TLS records and HTTP/2 windows, and is within ZooKeeper's limit.
const LARGE_VALUE_BYTES: usize = 500_000;

/// Pause before a failed write is sent again after the leader change.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Connect,
    Pipeline,
    WriteToWatchedKey,
    TwoEventsInARow,
    LargeValue,
    AfterIdlePeriod,
    LeaderChange,
}

impl Step {
    pub const ALL: [Step; 7] = [
        Step::Connect,
        Step::Pipeline,
        Step::WriteToWatchedKey,
        Step::TwoEventsInARow,
        Step::LargeValue,
        Step::AfterIdlePeriod,
        Step::LeaderChange,
    ];

    /// The caller has waited for the idle period, or killed the leader.
    pub fn run(self, driver: &mut Driver, servers: &impl Servers) -> Result<(), Failure> {
        match self {
            Step::Connect => connect(driver),
            Step::Pipeline => (0..ROUNDS).try_for_each(|_| pipeline(driver)),
            Step::WriteToWatchedKey => {
                (0..ROUNDS).try_for_each(|_| watch_and_write(driver, "small"))
            }
            Step::TwoEventsInARow => (0..ROUNDS).try_for_each(|_| two_events(driver, servers)),
            Step::LargeValue => watch_and_write(driver, &large_value()),
            Step::AfterIdlePeriod => write_to_old_watch(driver),
            Step::LeaderChange => {
                write_with_retries(driver).and_then(|()| write_to_old_watch(driver))
            }
        }
    }
}

/// Also sets the watches that must survive the idle period and the leader change.
fn connect(driver: &mut Driver) -> Result<(), Failure> {
    driver.exchange(&[], &["ready".to_owned()])?;
    driver.watched_keys = vec![watch(driver)?, watch(driver)?];
    Ok(())
}

/// Reads and writes use different keys, because etcd does not order concurrent requests.
fn pipeline(driver: &mut Driver) -> Result<(), Failure> {
    let read_key = driver.unused_key();
    driver.exchange(&[format!("put {read_key} stable")], &[format!("put {read_key}")])?;

    let written_key = driver.unused_key();
    let requests: Vec<String> = (0..PIPELINE_DEPTH)
        .flat_map(|i| [format!("put {written_key} {i}"), format!("get {read_key}")])
        .collect();
    let responses: Vec<String> = (0..PIPELINE_DEPTH)
        .flat_map(|_| [format!("put {written_key}"), format!("get {read_key} stable")])
        .collect();
    driver.exchange(&requests, &responses)
}

/// Another client writes both keys in one transaction, so no response follows the events.
fn two_events(driver: &mut Driver, servers: &impl Servers) -> Result<(), Failure> {
    let keys = [watch(driver)?, watch(driver)?];
    servers.write_together(&keys)?;
    driver.exchange(&[], &keys.map(|key| format!("event {key}")))
}

/// Repeats no part, so that a misplaced chunk is noticed.
fn large_value() -> String {
    (0..)
        .flat_map(|number: u32| format!("{number},").into_bytes())
        .take(LARGE_VALUE_BYTES)
        .map(char::from)
        .collect()
}

/// The originals fail requests until they have a new leader.
fn write_with_retries(driver: &mut Driver) -> Result<(), Failure> {
    let key = driver.unused_key();
    loop {
        match driver.exchange(&[format!("put {key} again")], &[format!("put {key}")]) {
            Err(Failure::ClientError(_)) if Instant::now() < driver.deadline => {
                thread::sleep(RETRY_INTERVAL)
            }
            result => return result,
        }
    }
}

fn watch_and_write(driver: &mut Driver, value: &str) -> Result<(), Failure> {
    let key = watch(driver)?;
    write_to_watched_key(driver, &key, value)
}

fn write_to_old_watch(driver: &mut Driver) -> Result<(), Failure> {
    let key = driver.watched_keys.pop().expect("the first step has set a watch");
    write_to_watched_key(driver, &key, "later")
}

fn watch(driver: &mut Driver) -> Result<String, Failure> {
    let key = driver.unused_key();
    let line = [format!("watch {key}")];
    driver.exchange(&line, &line)?;
    Ok(key)
}

fn write_to_watched_key(driver: &mut Driver, key: &str, value: &str) -> Result<(), Failure> {
    driver.exchange(
        &[format!("put {key} {value}")],
        &[format!("put {key}"), format!("event {key}")],
    )?;
    driver.exchange(&[format!("get {key}")], &[format!("get {key} {value}")])
}
