//! The manual pages, for packages. They say what `--help` says.

use crate::args::Cli;

use clap::CommandFactory;
use clap_mangen::roff::{Roff, roman};
use std::io;
use std::path::Path;

/// Writes a page for each command into a folder.
pub(crate) fn write(folder: &Path) -> io::Result<()> {
    clap_mangen::generate_to(Cli::command(), folder)?;
    // These two read their arguments by themselves.
    page(folder, "quorate-etcd", "one etcd member", &etcd_server::command::help())?;
    page(folder, "quorate-zookeeper", "one ZooKeeper server", &zookeeper_server::command::help())
}

fn page(folder: &Path, name: &str, about: &str, text: &str) -> io::Result<()> {
    let mut page = Roff::new();
    page.control("TH", [name, "1", "", concat!("quorate ", env!("CARGO_PKG_VERSION"))]);
    page.control("SH", ["NAME"]).text([roman(format!("{name} - {about}"))]);
    // The lines stay as they are.
    page.control("SH", ["DESCRIPTION"]).control("nf", []).text([roman(text)]).control("fi", []);
    std::fs::write(folder.join(format!("{name}.1")), page.render())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_pages_have_their_settings() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        write(folder.path()).expect("a folder that can be written");
        let page = |name: &str| std::fs::read_to_string(folder.path().join(name)).expect("a page");
        assert!(page("quorate-etcd.1").contains(r"\-\-initial\-cluster"));
        assert!(page("quorate-zookeeper.1").contains("DATADIR"));
        assert!(page("quorate-snapshot-save.1").contains("SYNOPSIS"));
        assert!(!folder.path().join("quorate-reference.1").exists(), "it is hidden");
    }
}
