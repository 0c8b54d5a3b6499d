//! Formats benchmark results as text or JSON.

use crate::args::{ZooKeeperBenchArgs, ZooKeeperWorkload};
use crate::load_result::LoadResult;
use serde_json::{Value, json};

pub(super) fn text(
    result: &LoadResult,
    writes: Option<LoadResult>,
    options: &ZooKeeperBenchArgs,
) -> String {
    format!(
        "{} x {}: {} connections with {} requests in flight each, {} bytes per node\n\n{}{}",
        result.requests(),
        name(options.load),
        options.connections,
        options.window,
        options.value_size,
        result.text("request", "requests"),
        writes.map_or_else(String::new, |writes| format!(
            "\nseparate writer\n{}",
            writes.text("write", "writes")
        ))
    )
}

pub(super) fn json(
    result: &LoadResult,
    writes: Option<LoadResult>,
    options: &ZooKeeperBenchArgs,
) -> String {
    let mut object = result.json();
    object.insert("load".to_owned(), name(options.load).into());
    object.extend(writes.map(|writes| ("writer".to_owned(), Value::Object(writes.json()))));
    for (key, value) in [
        ("connections", json!(options.connections)),
        ("window", json!(options.window)),
        ("value_size", json!(options.value_size)),
    ] {
        object.insert(key.to_owned(), value);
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
