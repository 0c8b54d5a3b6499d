//! Fetches Flink for `prove`. The Flink project publishes its jars on PyPI.

use super::java;
use super::python::{KAZOO, Library};
use anyhow::Result;

const FLINK: Library = Library {
    name: "flink-2.3.0",
    marker: "pyflink/lib/flink-dist-2.3.0.jar",
    packages: &["apache-flink-libraries==2.3.0"],
};

/// Installs Flink into `target/peers/flink-<version>`, and fetches a JDK and kazoo for its test.
pub(crate) fn fetch() -> Result<()> {
    FLINK.fetch()?;
    java::fetch()?;
    KAZOO.fetch()
}
