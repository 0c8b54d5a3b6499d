//! Measures how a single server's read throughput scales with cores.
//!
//! The server is pinned to the first cores, with one thread per core. The load generators use the
//! remaining cores or share the server's.

mod replay;
mod socket;

use super::saved::SavedRuns;
use super::server::Product;
use super::{ROUNDS, build_footer, median, write};
use crate::shell::root;
use anyhow::{Context, Result};
use launcher::etcd::{Addresses, bootstrap_flags};
use launcher::{MemberProcess, free_ports};
use replay::{ReplayedConnection, replay};
use socket::{KEY_STORE, connect, create_certificate};
use std::fmt::Write as _;
use std::fs;
use std::net::TcpStream;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const ROUND_DURATION: Duration = Duration::from_secs(1);
/// Connections per server thread.
const CONNECTIONS_PER_THREAD: usize = 4;

const INTRO: &str = "# Multi-core scaling\n\nThis measures the read throughput of a single Quorate server pinned \
     to the first 1, 2, 4, … cores.\n`cargo xtask bench cores` regenerates this page, and requires \
     `taskset` and `openssl`.\n\nLoad generators replay pre-encoded reads of 256 bytes, with 128 \
     in flight per connection. Each connection has its own keys\nor node. Generators run on the \
     remaining cores, or share the server's. A server on all cores must share, so the single-core\n\
     baseline is measured both ways. Speed-ups compare runs of the same round, because machine \
     speed varies.\n\n- If CPU time per request falls, that accounts for part of the speed-up, \
     rather than the added cores.\n- With TLS, generators also decrypt responses, and leave less \
     of a shared core to the server.\n- The last row runs an independent server on each core, and \
     shows how well the hardware scales.\n- A thread sleeps when it is idle or blocked on a lock. \
     Shorter waits, including cache-line contention, appear as CPU time.\n";

/// The title of each table, its server, and whether clients use TLS.
const TABLES: [(&str, Product, bool); 4] = [
    ("serializable range", Product::Etcd, false),
    ("getData", Product::ZooKeeper, false),
    ("serializable range, TLS", Product::Etcd, true),
    ("getData, TLS", Product::ZooKeeper, true),
];

/// The CPU placement for one table row.
#[derive(Clone, Copy)]
struct Placement {
    servers: usize,
    /// Cores per server.
    cores: usize,
    threads: usize,
    /// Whether the generators run on the server's cores.
    is_shared: bool,
}

/// The results of one round.
#[derive(Clone)]
struct Round {
    requests: f64,
    /// Requests per second.
    rate: f64,
    server: ThreadUsage,
    generator_nanoseconds: f64,
}

impl Round {
    fn into_values(self) -> Vec<f64> {
        let ThreadUsage { nanoseconds, sleeps } = self.server;
        vec![self.requests, self.rate, nanoseconds, sleeps, self.generator_nanoseconds]
    }

    fn from_values(values: &[f64]) -> Option<Round> {
        let &[requests, rate, nanoseconds, sleeps, generator_nanoseconds] = values else {
            return None;
        };
        Some(Round {
            requests,
            rate,
            server: ThreadUsage { nanoseconds, sleeps },
            generator_nanoseconds,
        })
    }
}

/// CPU time and voluntary context switches, summed over a server's threads.
#[derive(Clone, Default)]
struct ThreadUsage {
    nanoseconds: f64,
    sleeps: f64,
}

pub(super) fn measure(program: &Path, saved: &SavedRuns) -> Result<()> {
    let total_cores = std::thread::available_parallelism().map_or(1, usize::from);
    let placement_for =
        |cores| Placement { servers: 1, cores, threads: cores, is_shared: cores == total_cores };
    let mut rows: Vec<Placement> = (0..)
        .map(|power| 1 << power)
        .take_while(|&cores| cores <= total_cores)
        .map(placement_for)
        .collect();
    rows.insert(1, Placement { is_shared: true, ..placement_for(1) });
    if total_cores < 4 {
        rows.push(Placement { threads: 3, ..placement_for(total_cores) });
    }
    rows.push(Placement { servers: total_cores, is_shared: true, ..placement_for(1) });
    let mut text = INTRO.to_owned();
    for (title, product, has_tls) in TABLES {
        let _ = write!(
            text,
            "\n## {title}\n\n| cores | threads | generators | requests per second | speed-up over \
             one core | per round | over one shared core | server CPU per request, µs | \
             sleeps per 1000 requests | generator CPU per request, µs |\n\
             |---:|---:|---|---:|---:|---|---:|---:|---:|---:|\n"
        );
        let mut measured = vec![Vec::new(); rows.len()];
        for round in 1..=ROUNDS {
            eprintln!("xtask: round {round} of {ROUNDS}: {title}");
            for (row, (&placement, rounds)) in rows.iter().zip(&mut measured).enumerate() {
                let values = saved.get_or_measure((title, total_cores, row, round), || {
                    let round = run(program, product, has_tls, placement, total_cores);
                    round.map(Round::into_values).with_context(|| format!("cannot measure {title}"))
                })?;
                rounds.push(
                    Round::from_values(&values)
                        .context("a saved run is invalid; delete target/bench-runs")?,
                );
            }
        }
        for (&Placement { servers, cores, threads, is_shared }, rounds) in
            rows.iter().zip(&measured)
        {
            let [vs_dedicated, vs_shared] = [0, 1].map(|row| speed_ups(rounds, &measured[row]));
            let per_round: Vec<String> =
                vs_dedicated.iter().map(|ratio| format!("{ratio:.2}")).collect();
            let _ = writeln!(
                text,
                "| {} | {} | {} | {:.0} | {:.2} | {} | {:.2} | {:.2} | {:.2} | {:.2} |",
                servers * cores,
                if servers > 1 {
                    format!("{servers} servers with {threads}")
                } else {
                    threads.to_string()
                },
                if is_shared { "same cores" } else { "other cores" },
                median(rounds, |round| round.rate),
                median(&vs_dedicated, |&ratio| ratio),
                per_round.join(", "),
                median(&vs_shared, |&ratio| ratio),
                median(rounds, |round| round.server.nanoseconds / 1e3 / round.requests),
                median(rounds, |round| 1e3 * round.server.sleeps / round.requests),
                median(rounds, |round| round.generator_nanoseconds / 1e3 / round.requests),
            );
        }
    }
    let _ = writeln!(
        text,
        "\nMedians of {ROUNDS} rounds of {ROUND_DURATION:?} on a machine with {total_cores} cores."
    );
    write(root().join("target/bench-cores.md"), &(text + build_footer(program)?))
}

fn speed_ups(rounds: &[Round], baseline: &[Round]) -> Vec<f64> {
    rounds.iter().zip(baseline).map(|(round, base)| round.rate / base.rate).collect()
}

fn run(
    program: &Path,
    product: Product,
    has_tls: bool,
    placement: Placement,
    total_cores: usize,
) -> Result<Round> {
    let Placement { servers: count, cores, threads, is_shared } = placement;
    let dir = std::env::temp_dir().join(format!("quorate-cores-{}", std::process::id()));
    // A failed attempt leaves its data behind.
    let _ = fs::remove_dir_all(&dir);
    let mut servers = Vec::new();
    let mut loads = Vec::new();
    for number in 0..count {
        let server_cores = number * cores..(number + 1) * cores;
        let dir = dir.join(number.to_string());
        fs::create_dir_all(&dir)?;
        let tls = has_tls.then(|| create_certificate(&dir)).transpose()?;
        let (server, address) = start(program, product, has_tls, &server_cores, threads, &dir)?;
        let open = |number| {
            ReplayedConnection::open(
                product,
                connect(&address, tls.clone())?,
                &format!("quorate-bench-{number}"),
            )
        };
        let generator_cores = if is_shared { server_cores } else { cores..total_cores };
        let mut shares: Vec<_> = generator_cores
            .clone()
            .take(CONNECTIONS_PER_THREAD * threads)
            .map(|_| Vec::new())
            .collect();
        for number in 0..CONNECTIONS_PER_THREAD * threads {
            shares[number % generator_cores.len()].push(open(number)?);
        }
        servers.push(server);
        loads.extend(shares.into_iter().map(|share| (share, generator_cores.clone())));
    }
    let before = usage(&servers)?;
    let started = Instant::now();
    let generated: std::io::Result<Vec<_>> = std::thread::scope(|scope| {
        let generators: Vec<_> = loads
            .iter_mut()
            .map(|(share, generator_cores)| scope.spawn(|| generate(share, generator_cores)))
            .collect();
        generators
            .into_iter()
            .map(|generator| generator.join().expect("generator panicked"))
            .collect()
    });
    let seconds = started.elapsed().as_secs_f64();
    let after = usage(&servers)?;
    drop(servers);
    fs::remove_dir_all(&dir)?;
    let (requests, generator_nanoseconds) =
        generated?.iter().fold((0.0, 0.0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    let server = ThreadUsage {
        nanoseconds: after.nanoseconds - before.nanoseconds,
        sleeps: after.sleeps - before.sleeps,
    };
    Ok(Round { requests, rate: requests / seconds, server, generator_nanoseconds })
}

/// Pins the current thread and generates load. Returns the response count and the thread's CPU time
/// in nanoseconds.
fn generate(
    connections: &mut [ReplayedConnection],
    cores: &Range<usize>,
) -> std::io::Result<(f64, f64)> {
    let thread_dir = fs::canonicalize("/proc/thread-self")?;
    let id = thread_dir.file_name().unwrap_or_default();
    if !Command::new("taskset")
        .args(["--pid", "--cpu-list", &cpu_list(cores)])
        .arg(id)
        .output()?
        .status
        .success()
    {
        return Err(std::io::Error::other(format!(
            "taskset failed to pin a thread to cores {}",
            cpu_list(cores)
        )));
    }
    Ok((replay(connections, ROUND_DURATION)? as f64, nanoseconds(&thread_dir)?))
}

/// Starts a server and returns it with its client address.
fn start(
    program: &Path,
    product: Product,
    has_tls: bool,
    cores: &Range<usize>,
    threads: usize,
    dir: &Path,
) -> Result<(MemberProcess, String)> {
    let ports = free_ports(2)?;
    let client = format!("127.0.0.1:{}", ports[0]);
    let mut settings = Vec::new();
    if product == Product::Etcd {
        let url = format!("{}://{client}", if has_tls { "https" } else { "http" });
        let addresses = Addresses::plain(url, format!("http://127.0.0.1:{}", ports[1]));
        settings.extend(bootstrap_flags(dir, &[addresses], 0));
        settings.push(format!("--threads={threads}"));
        if has_tls {
            settings.extend(["--cert-file", KEY_STORE, "--key-file", KEY_STORE].map(str::to_owned));
        }
    } else {
        let port = if has_tls { "secureClientPort" } else { "clientPort" };
        settings.push(format!("dataDir=m1\n{port}Address=127.0.0.1\n{port}={}", ports[0]));
        settings.push(format!("threads={threads}"));
        if has_tls {
            settings.push(format!("ssl.keyStore.location={KEY_STORE}\nssl.clientAuth=none"));
        }
    }

    let mut quorate = Command::new("taskset");
    quorate.args(["--cpu-list", &cpu_list(cores)]).arg(program);
    let server = product.spawn(&mut quorate, dir, 1, &settings)?;

    let started = Instant::now();
    while let Err(error) = TcpStream::connect(&client) {
        if started.elapsed() > Duration::from_secs(30) {
            return Err(error.into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    // The server starts listening shortly before it can serve.
    std::thread::sleep(Duration::from_millis(300));
    Ok((server, client))
}

fn cpu_list(cores: &Range<usize>) -> String {
    format!("{}-{}", cores.start, cores.end - 1)
}

fn usage(servers: &[MemberProcess]) -> std::io::Result<ThreadUsage> {
    let mut usage = ThreadUsage::default();
    let pids = servers.iter().filter_map(MemberProcess::pid);
    let processes = pids.map(|pid| fs::read_dir(format!("/proc/{pid}/task")));
    for thread in processes.collect::<Result<Vec<_>, _>>()?.into_iter().flatten() {
        let thread = thread?.path();
        usage.nanoseconds += nanoseconds(&thread)?;
        let status = fs::read_to_string(thread.join("status"))?;
        usage.sleeps += first_number(
            status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:")),
        )?;
    }
    Ok(usage)
}

/// Returns a thread's CPU time, given its `/proc` directory.
fn nanoseconds(thread: &Path) -> std::io::Result<f64> {
    first_number(Some(&fs::read_to_string(thread.join("schedstat"))?))
}

fn first_number(text: Option<&str>) -> std::io::Result<f64> {
    let number = text.and_then(|text| text.split_whitespace().next()?.parse().ok());
    number.ok_or_else(|| std::io::Error::other("cannot parse thread statistics from /proc"))
}
