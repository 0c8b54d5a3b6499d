//! `quorate bench etcd`: measures the performance and resource usage of etcd members. Quorate and
//! Go etcd get the same requests.

mod fill;
mod idle;
pub(crate) mod kubernetes;
pub(crate) mod lease;
mod lists;
mod replace;
mod requests;
mod servers;
mod space;
mod stalled_watcher;
mod startup;
mod streams;
mod watch;

use crate::args::etcd::{Consistency, WorkloadCommand};
use crate::load::etcd::Kind;
use anyhow::Result;

pub(super) async fn measure(workload: &WorkloadCommand) -> Result<String> {
    // Clients run as local tasks so that they can share statistics without locks.
    let tasks = tokio::task::LocalSet::new();
    let benchmark = async {
        match workload {
            WorkloadCommand::Put(options) => requests::measure(Kind::Put, options).await,
            WorkloadCommand::Range { requests, consistency: Consistency::Linearizable } => {
                requests::measure(Kind::Range, requests).await
            }
            WorkloadCommand::Range { requests, .. } => {
                requests::measure(Kind::SerializableRange, requests).await
            }
            WorkloadCommand::Txn(options) => requests::measure(Kind::Txn, options).await,
            WorkloadCommand::Watch(options) if options.never_read => {
                stalled_watcher::measure(options).await
            }
            WorkloadCommand::Watch(options) => watch::measure(options).await,
            WorkloadCommand::Lists(options) => lists::measure(options).await,
            WorkloadCommand::Lease(options) => lease::measure(options).await,
            WorkloadCommand::Kubernetes(options) => kubernetes::measure(options).await,
            WorkloadCommand::Idle(options) => idle::measure(options).await,
            WorkloadCommand::Memory(options) => fill::measure(options).await,
            WorkloadCommand::Space(options) => space::measure(options).await,
            WorkloadCommand::Startup(options) => startup::measure(options).await,
            WorkloadCommand::Replace(options) => replace::measure(options).await,
        }
    };
    tasks.run_until(benchmark).await
}
