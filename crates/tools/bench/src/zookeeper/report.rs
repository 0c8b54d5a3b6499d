//! Formats benchmark results as text or JSON.

use crate::args::{ZooKeeperBenchArgs, ZooKeeperWorkload};
use crate::measured::LoadResult;
use serde_json::{Value, json};

pub(super) fn text(measured: &LoadResult, options: &ZooKeeperBenchArgs) -> String {
    format!(
        "{} x {}: {} connections with {} requests in flight each, {} bytes per node\n\n{}",
        measured.requests(),
        name(options.load),
        options.connections,
        options.window,
        options.value_size,
        measured.text("request", "requests")
    )
}

pub(super) fn json(measured: &LoadResult, options: &ZooKeeperBenchArgs) -> String {
    let mut object = measured.json();
    object.insert("load".to_owned(), name(options.load).into());
    for (what, value) in [
        ("connections", json!(options.connections)),
        ("window", json!(options.window)),
        ("value_size", json!(options.value_size)),
    ] {
        object.insert(what.to_owned(), value);
    }
    format!("{}\n", Value::Object(object))
}

/// The workload's name on the command line.
pub(super) fn name(load: ZooKeeperWorkload) -> &'static str {
    match load {
        ZooKeeperWorkload::Get => "get",
        ZooKeeperWorkload::Set => "set",
        ZooKeeperWorkload::Create => "create",
        ZooKeeperWorkload::Mixed => "mixed",
    }
}
