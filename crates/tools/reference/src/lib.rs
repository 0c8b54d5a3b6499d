//! The pages of docs/reference/, written from the tables that the program works with, or from those in this folder.
//!
//! `cargo xtask fix` writes the pages. `tests/deployment/compatibility.rs` compares them with this program, and the tables with what servers answer.

mod commands;
mod etcd_metrics;
mod methods;
mod operations;
mod table;
mod zookeeper_metrics;

use std::fs;
use std::path::Path;

/// The first line of each page.
const WRITTEN: &str = "<!-- Written by `cargo xtask fix`. Change the tables in crates/quorate/src, not this page. -->";

const FLAGS: &str = "# etcd's flags

All flags of etcd 3.5 and 3.6. Each one is also an environment variable (`--data-dir` is `ETCD_DATA_DIR`), and most are a key of the YAML file.

- **built**: works as in etcd. [Small differences](../../COMPATIBILITY.md#flags).
- **ours**: etcd does not have this flag.
- **warns**: not built. A value other than the default writes a warning to the log. The member starts.
- **refused**: not built. A value other than the default stops the start, because ignoring the flag could endanger data or access.

An unknown flag or key stops the start, and the message names the nearest one that exists.
";

const KEYS: &str = "# Keys of zoo.cfg

All keys of ZooKeeper 3.9. A name that ends with `.*` stands for all keys that begin so.

- **built**: works as in Java.
- **in part**: the row says which part works.
- **warns**: not built. A value other than the default writes a warning to the log. The server starts.
- **refused**: not built. A value other than the default stops the start, because ignoring the key could endanger data or access.

An unknown key stops the start, and the message names the nearest one that exists. (Java ignores unknown keys.)
";

/// Every page, by the name of its file.
fn pages() -> [(&'static str, String); 7] {
    [
        ("etcd-flags.md", format!("{FLAGS}{}", etcd_server::command::flag_table())),
        ("etcd-metrics.md", etcd_metrics::page()),
        ("etcd-rpcs.md", methods::page()),
        ("zookeeper-commands.md", commands::page()),
        ("zookeeper-keys.md", format!("{KEYS}{}", zookeeper_server::command::key_table())),
        ("zookeeper-metrics.md", zookeeper_metrics::page()),
        ("zookeeper-operations.md", operations::page()),
    ]
}

/// Writes all pages into a folder.
pub fn write(folder: &Path) -> Result<(), String> {
    for (name, text) in pages() {
        let path = folder.join(name);
        fs::write(&path, format!("{WRITTEN}\n\n{text}")).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    Ok(())
}
