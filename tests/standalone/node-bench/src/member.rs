//! A member's process. It responds to each line of its standard input with one line, and exits at
//! the end of the input.
//!
//! | Request | Response |
//! |---|---|
//! | `leads` | `true` or `false` |
//! | `write` | `ok`, once a write at this member has succeeded |
//! | `load CLIENTS MILLISECONDS` | writes per second, and the p50 and p99 latency in microseconds |

use crate::service::{Peers, Service, command};
use crate::{on_openraft, on_raft_node};
use anyhow::{Result, bail, ensure};
use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

pub const VARIANTS: [Variant; 6] = [
    Variant::RaftNode { is_parallel: false },
    Variant::Openraft { is_parallel: false, is_eager: false },
    Variant::Openraft { is_parallel: false, is_eager: true },
    Variant::Openraft { is_parallel: true, is_eager: false },
    Variant::Openraft { is_parallel: true, is_eager: true },
    Variant::RaftNode { is_parallel: true },
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Variant {
    RaftNode {
        /// Whether the clients' Tokio has a worker per core instead of one thread.
        is_parallel: bool,
    },
    Openraft {
        /// Whether Tokio has a worker per core instead of one thread.
        is_parallel: bool,
        /// The setting `broadcast_submitted_on_append`, which trades batch size for latency.
        is_eager: bool,
    },
}

pub fn run(variant: Variant, id: u64, dir: &Path, peers: Peers) -> Result<()> {
    let mut runtime = match variant {
        Variant::RaftNode { is_parallel: true } | Variant::Openraft { is_parallel: true, .. } => {
            Builder::new_multi_thread()
        }
        _ => Builder::new_current_thread(),
    };
    runtime.enable_all().build()?.block_on(async {
        match variant {
            Variant::RaftNode { .. } => serve(on_raft_node::start(id, dir, peers).await?).await,
            Variant::Openraft { is_eager, .. } => {
                serve(on_openraft::start(id, dir, peers, is_eager).await?).await
            }
        }
    })
}

async fn serve(service: impl Service) -> Result<()> {
    let (sender, mut requests) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        let _ =
            std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line));
        // A pending request may never complete.
        std::process::exit(0)
    });

    while let Some(request) = requests.recv().await {
        match request.split(' ').collect::<Vec<_>>()[..] {
            ["leads"] => println!("{}", service.leads()),
            ["write"] => {
                while service.submit(command(0)).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                println!("ok");
            }
            ["load", clients, millis] => {
                load(&service, clients.parse()?, Duration::from_millis(millis.parse()?)).await?
            }
            _ => bail!("unknown request {request:?}"),
        }
    }
    Ok(())
}

/// Each client has one write in flight. A failed write fails the benchmark.
async fn load(service: &impl Service, clients: usize, duration: Duration) -> Result<()> {
    let start = Instant::now();
    let tasks: JoinSet<_> =
        (0..clients).map(|client| write_until(service.clone(), client, start + duration)).collect();
    let results = tasks.join_all().await;
    let elapsed = start.elapsed();
    ensure!(service.leads(), "the leader changed under load; use an idle machine");

    let mut latencies = results.into_iter().collect::<Result<Vec<_>>>()?.concat();
    latencies.sort_unstable();
    let [p50, p99] =
        [50, 99].map(|percentile| latencies[latencies.len() * percentile / 100].as_micros());
    println!("{} {p50} {p99}", latencies.len() as f64 / elapsed.as_secs_f64());
    Ok(())
}

async fn write_until(
    service: impl Service,
    client: usize,
    deadline: Instant,
) -> Result<Vec<Duration>> {
    let mut latencies = Vec::new();
    let mut start = Instant::now();
    while start < deadline || latencies.is_empty() {
        service.submit(command(client + latencies.len())).await?;
        let end = Instant::now();
        latencies.push(end - start);
        start = end;
    }
    Ok(latencies)
}

impl fmt::Display for Variant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (library, is_parallel, is_eager) = match *self {
            Variant::RaftNode { is_parallel } => ("raft-node", is_parallel, false),
            Variant::Openraft { is_parallel, is_eager } => ("openraft", is_parallel, is_eager),
        };
        let runtime = if is_parallel { "multi-thread" } else { "current-thread" };
        write!(f, "{library}, {runtime}{}", if is_eager { ", eager" } else { "" })
    }
}
