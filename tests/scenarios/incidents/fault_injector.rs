//! Unprivileged fault injection through `LD_PRELOAD`. See `saboteur.c`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// Controls the faults of processes started with [`Self::environment`].
pub struct FaultInjector {
    dir: TempDir,
    control_file: File,
}

impl FaultInjector {
    pub fn new() -> FaultInjector {
        let dir = tempfile::tempdir().expect("create temp dir");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/harness/saboteur.c");
        let compiler = std::env::var_os("CC").unwrap_or_else(|| "cc".into());
        let library = dir.path().join("saboteur.so");
        let compiled = Command::new(compiler).args(["-O1", "-shared", "-fPIC", "-o"]).arg(&library).arg(source).status();
        assert!(compiled.expect("run C compiler").success());
        fs::write(dir.path().join("control"), [0; 48]).expect("create control file");
        let control_file = File::options().write(true).open(dir.path().join("control")).expect("open control file");
        FaultInjector { dir, control_file }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Environment variables that enable injection in a process.
    pub fn environment(&self) -> [(String, String); 2] {
        [("LD_PRELOAD", "saboteur.so"), ("SABOTEUR_CONTROL", "control")]
            .map(|(name, file)| (name.to_owned(), self.path(file).display().to_string()))
    }

    /// Blocks every fsync of process `pid`.
    pub fn stall_disk(&self, pid: u32) {
        self.write_slot(0, i64::from(pid));
    }

    /// Delays every fsync of process `pid`.
    pub fn slow_disk(&self, pid: u32, delay: Duration) {
        self.write_slot(5, delay.as_micros() as i64);
        self.write_slot(4, i64::from(pid));
    }

    /// Stops blocking and delaying fsyncs, and frees a full disk.
    pub fn release_disks(&self) {
        self.write_slot(0, 0);
        self.write_slot(3, 0);
        self.write_slot(4, 0);
    }

    /// Simulates a full disk for process `pid`.
    pub fn fill_disk(&self, pid: u32) {
        self.write_slot(3, i64::from(pid));
    }

    /// Shifts the clock of process `pid` by `seconds`.
    pub fn shift_clock(&self, pid: u32, seconds: i64) {
        self.write_slot(2, seconds);
        self.write_slot(1, i64::from(pid));
    }

    fn write_slot(&self, slot: u64, value: i64) {
        self.control_file.write_all_at(&value.to_ne_bytes(), 8 * slot).expect("write control file");
    }
}
