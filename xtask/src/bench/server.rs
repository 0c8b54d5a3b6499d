//! Starts servers, for the benchmarks that need other settings than `quorate bench` offers.

use anyhow::Result;
use launcher::MemberProcess;
use std::path::Path;
use std::process::Command;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Etcd,
    ZooKeeper,
}

impl Product {
    pub(super) fn name(self) -> &'static str {
        if self == Product::Etcd { "etcd" } else { "zookeeper" }
    }

    /// Starts the member `m{id}` in `dir`. `quorate` is the command that runs the binary, and
    /// `settings` are etcd's flags or the lines of zoo.cfg.
    pub(super) fn spawn(
        self,
        quorate: &mut Command,
        dir: &Path,
        id: usize,
        settings: &[String],
    ) -> Result<MemberProcess> {
        let name = format!("m{id}");
        quorate.current_dir(dir).arg(self.name());
        if self == Product::Etcd {
            quorate.args(settings);
        } else {
            let config =
                format!("maxClientCnxns=0\nadmin.enableServer=false\n{}\n", settings.join("\n"));
            quorate.arg(launcher::zookeeper::write_files(&dir.join(&name), id, &config)?);
        }

        let mut process = MemberProcess::new(dir, &name);
        process.spawn(quorate)?;
        Ok(process)
    }
}
