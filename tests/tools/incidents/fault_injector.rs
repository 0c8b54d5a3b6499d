//! Unprivileged fault injection through `LD_PRELOAD`. See `saboteur.c`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Controls the faults of processes started with [`Self::environment`].
pub struct Saboteur {
    folder: TempDir,
    orders: File,
}

impl Saboteur {
    pub fn new() -> Saboteur {
        let folder = tempfile::tempdir().expect("create temp dir");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/tools/incidents/saboteur.c");
        let compiler = std::env::var_os("CC").unwrap_or_else(|| "cc".into());
        let library = folder.path().join("saboteur.so");
        let compiled = Command::new(compiler).args(["-O1", "-shared", "-fPIC", "-o"]).arg(&library).arg(source).status();
        assert!(compiled.expect("run C compiler").success());
        fs::write(folder.path().join("orders"), [0; 32]).expect("create control file");
        let orders = File::options().write(true).open(folder.path().join("orders")).expect("open control file");
        Saboteur { folder, orders }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Environment variables that enable injection in a process.
    pub fn environment(&self) -> [(String, String); 2] {
        [("LD_PRELOAD", "saboteur.so"), ("SABOTEUR_ORDERS", "orders")]
            .map(|(name, file)| (name.to_owned(), self.path(file).display().to_string()))
    }

    /// Blocks every fsync of process `pid`.
    pub fn hang_disk_of(&self, pid: u32) {
        self.order(0, i64::from(pid));
    }

    /// Unblocks all fsyncs.
    pub fn release_disks(&self) {
        self.order(0, 0);
    }

    /// Simulates a full disk for process `pid`.
    pub fn fill_disk_of(&self, pid: u32) {
        self.order(3, i64::from(pid));
    }

    /// Shifts the clock of process `pid` by `seconds`.
    pub fn set_clock_of(&self, pid: u32, seconds: i64) {
        self.order(2, seconds);
        self.order(1, i64::from(pid));
    }

    fn order(&self, place: u64, what: i64) {
        self.orders.write_all_at(&what.to_ne_bytes(), 8 * place).expect("write control file");
    }
}
