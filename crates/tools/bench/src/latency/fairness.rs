//! `quorate bench fairness`: the p99 of a quiet client, alone and beside one misbehaving client of
//! the same member.

use super::noise::{Client, Noise, Server};
use super::sampler::{SampleError, with_timeout};
use super::{VALUE, find_programs, settle};
use crate::args::latency::FairnessArgs;
use crate::args::value_name;
use crate::cluster::{Endpoints, LocalCluster};
use crate::layout::ClusterLayout;
use crate::load::RequestStats;
use anyhow::{Context, Result, anyhow};
use serde::Serialize;
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::LocalSet;

/// The quiet client's pause before each request.
const PAUSE: Duration = Duration::from_millis(2);
/// Time for which the other client misbehaves before the measurement begins.
const RAMP_UP_TIME: Duration = Duration::from_millis(300);
/// Large writes can exceed etcd's default quota within seconds.
const QUOTA_FLAG: &str = "--quota-backend-bytes=68719476736";

#[derive(Serialize)]
struct Row {
    server: String,
    /// `None` if the quiet client is alone.
    beside: Option<String>,
    #[serde(flatten)]
    outcome: Outcome,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Outcome {
    Measured(Latencies),
    /// A request has failed, or timed out.
    Failed {
        error: String,
    },
}

#[derive(Serialize)]
struct Latencies {
    read_p99_ms: f64,
    write_p99_ms: f64,
    /// Each p99 divided by its value for the client alone.
    read_ratio: f64,
    write_ratio: f64,
}

pub(crate) async fn measure(options: &FairnessArgs) -> Result<String> {
    let programs = find_programs(&options.servers, options.seconds)?;
    let mut rows = Vec::new();
    for (&kind, mut program) in options.servers.peer.iter().zip(programs) {
        let name = value_name(&kind);
        eprintln!("measuring {name}");

        let layout =
            ClusterLayout::loopback(options.members, options.servers.dir.as_deref(), options.tls)?;
        program.settings.extend(program.is_etcd.then(|| QUOTA_FLAG.to_owned()));
        let cluster = LocalCluster::start(program, layout).await?;
        let result =
            async { measure_member(&cluster, settle(&cluster, kind).await?, &name, options).await }
                .await;
        cluster.shutdown().await;
        rows.extend(result.with_context(|| name.to_string())?);
    }

    if options.servers.output.is_json() {
        return Ok(format!("{}\n", serde_json::json!({"results": rows})));
    }
    let mut text = "| Server | Beside | Read p99, ms | Ratio | Write p99, ms | Ratio |\n\
         |---|---|---:|---:|---:|---:|\n"
        .to_owned();
    for Row { server, beside, outcome } in rows {
        let beside = beside.as_deref().unwrap_or("no client");
        let cells = match outcome {
            Outcome::Measured(Latencies { read_p99_ms, write_p99_ms, read_ratio, write_ratio }) => {
                format!("{read_p99_ms:.2} | {read_ratio:.1} | {write_p99_ms:.2} | {write_ratio:.1}")
            }
            Outcome::Failed { error } => format!("failed: {error} | | |"),
        };
        text += &format!("| {server} | {beside} | {cells} |\n");
    }
    Ok(text)
}

async fn measure_member(
    cluster: &LocalCluster,
    member: usize,
    name: &str,
    options: &FairnessArgs,
) -> Result<Vec<Row>> {
    let server = match &cluster.endpoints {
        Endpoints::Etcd(endpoints) => Server::Etcd(endpoints[member].clone()),
        Endpoints::ZooKeeper(addresses, tls) => {
            Server::ZooKeeper(addresses[member].clone(), tls.clone())
        }
    };

    let alone = measure_beside(&server, None, options.seconds).await?;
    let measured = |[read_p99_ms, write_p99_ms]: [f64; 2]| {
        let read_ratio = read_p99_ms / alone[0];
        let write_ratio = write_p99_ms / alone[1];
        Outcome::Measured(Latencies { read_p99_ms, write_p99_ms, read_ratio, write_ratio })
    };

    let mut rows = vec![Row { server: name.to_owned(), beside: None, outcome: measured(alone) }];
    for noise in &options.beside {
        let result = measure_beside(&server, Some(*noise), options.seconds).await;
        let outcome =
            result.map_or_else(|error| Outcome::Failed { error: error.to_string() }, measured);
        rows.push(Row { server: name.to_owned(), beside: Some(value_name(noise)), outcome });
    }
    Ok(rows)
}

/// Returns the quiet client's p99 for reads and for writes, in milliseconds.
async fn measure_beside(
    server: &Server,
    noise: Option<Noise>,
    duration: Duration,
) -> Result<[f64; 2], SampleError> {
    let mut quiet = with_timeout(Client::open(server, 1)).await?;
    let (started, has_started) = oneshot::channel();
    let (stop, is_stopped) = oneshot::channel();
    let server = server.clone();
    // On this thread, the other client's work would count as the server's latency.
    let other = tokio::task::spawn_blocking(move || {
        noise.map_or(Ok(()), |noise| misbehave(&server, noise, started, is_stopped))
    });
    let _ = has_started.await;

    let started_at = Instant::now();
    let mut stats = [RequestStats::default(), RequestStats::default()];
    while stats[0].latency.is_empty() || started_at.elapsed() < duration {
        tokio::time::sleep(PAUSE).await;
        stats[1].record_success(with_timeout(quiet.write(VALUE.into())).await?);
        tokio::time::sleep(PAUSE).await;
        stats[0].record_success(with_timeout(quiet.read()).await?);
    }

    drop(stop);
    other.await.expect("the misbehaving client does not panic")?;
    Ok(stats.map(|stats| stats.latency.value_at_quantile(0.99) as f64 / 1e6))
}

/// Drops `started` after the ramp-up, and returns when the sender of `is_stopped` is dropped.
fn misbehave(
    server: &Server,
    noise: Noise,
    started: oneshot::Sender<Infallible>,
    is_stopped: oneshot::Receiver<Infallible>,
) -> Result<(), SampleError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the async runtime").map_err(SampleError::Setup)?;

    LocalSet::new().block_on(&runtime, async {
        let mut client = with_timeout(Client::open(server, 0)).await?;
        with_timeout(client.write(noise.value())).await?;

        let until_stopped = async {
            tokio::time::sleep(RAMP_UP_TIME).await;
            drop(started);
            if noise == Noise::Frozen {
                // Block the runtime, so that nothing reads the socket.
                let _ = std::thread::spawn(|| is_stopped.blocking_recv()).join();
            } else {
                let _ = is_stopped.await;
            }
        };
        tokio::select! {
            biased;
            () = until_stopped => Ok(()),
            result = client.misbehave(noise) => {
                let reason = result.err().map_or("it received a response".to_owned(), |error| error.to_string());
                Err(SampleError::Setup(anyhow!("the misbehaving client stopped early: {reason}")))
            }
        }
    })
}
