//! Generates man pages for packages from the `--help` texts.

use crate::args::Cli;

use clap_mangen::roff::{Roff, roman};
use std::io;
use std::path::Path;

/// Writes one page per command into `dir`.
pub(crate) fn write(dir: &Path) -> io::Result<()> {
    clap_mangen::generate_to(Cli::definition(), dir)?;
    for mut tool in etcd_client::tool_definitions() {
        let help = tool.render_help().to_string();
        page(dir, tool.get_name(), "replacement for the etcd tool of the same name", &help)?;
    }
    // These two commands parse their arguments without clap.
    page(dir, "quorate-etcd", "run an etcd member", &etcd_server::command::help())?;
    page(dir, "quorate-zookeeper", "run a ZooKeeper server", &zookeeper_server::command::help())
}

fn page(dir: &Path, name: &str, about: &str, text: &str) -> io::Result<()> {
    let mut page = Roff::new();
    page.control("TH", [name, "1", "", concat!("quorate ", env!("CARGO_PKG_VERSION"))]);
    page.control("SH", ["NAME"]).text([roman(format!("{name} - {about}"))]);
    // No-fill mode preserves the line breaks.
    page.control("SH", ["DESCRIPTION"]).control("nf", []).text([roman(text)]).control("fi", []);
    std::fs::write(dir.join(format!("{name}.1")), page.render())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_pages_list_their_settings() {
        let dir = tempfile::tempdir().expect("create a temporary directory");
        write(dir.path()).expect("write the man pages");
        let page =
            |name: &str| std::fs::read_to_string(dir.path().join(name)).expect("read the man page");
        assert!(page("quorate-etcd.1").contains(r"\-\-initial\-cluster"));
        assert!(page("quorate-zookeeper.1").contains("DATADIR"));
        assert!(page("quorate-snapshot-save.1").contains("SYNOPSIS"));
        assert!(page("etcdutl.1").contains("hashkv"));
        assert!(!dir.path().join("quorate-reference.1").exists(), "hidden commands have no page");
    }
}
