//! `quorate bench etcd`: measures the performance and resource usage of etcd members. Quorate and Go etcd get the same requests.

mod fill;
mod idle;
mod kubernetes;
mod lease;
mod lists;
mod requests;
mod servers;
mod startup;
mod streams;
mod unread;
mod watch;

use crate::cli::etcd::{Consistency, Load};
use load::etcd::Kind;

pub(super) async fn measure(load: &Load) -> Result<String, String> {
    // Clients are tasks that share their counts without locks.
    let tasks = tokio::task::LocalSet::new();
    let measured = async {
        match load {
            Load::Put(options) => requests::measure(Kind::Put, options).await,
            Load::Range { requests, consistency: Consistency::Linearizable } => requests::measure(Kind::Range, requests).await,
            Load::Range { requests, .. } => requests::measure(Kind::SerializableRange, requests).await,
            Load::Txn(options) => requests::measure(Kind::Txn, options).await,
            Load::Watch(options) if options.never_read => unread::measure(options).await,
            Load::Watch(options) => watch::measure(options).await,
            Load::Lists(options) => lists::measure(options).await,
            Load::Lease(options) => lease::measure(options).await,
            Load::Kubernetes(options) => kubernetes::measure(options).await,
            Load::Idle(options) => idle::measure(options).await,
            Load::Memory(options) => fill::measure(options).await,
            Load::Startup(options) => startup::measure(options).await,
        }
    };
    tasks.run_until(measured).await
}
