//! What can be done to a process from within, without any right: see `saboteur.c`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Gives orders to processes that were started in its environment.
pub struct Saboteur {
    folder: TempDir,
    orders: File,
}

impl Saboteur {
    pub fn new() -> Saboteur {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/tools/incidents/saboteur.c");
        let compiler = std::env::var_os("CC").unwrap_or_else(|| "cc".into());
        let library = folder.path().join("saboteur.so");
        let compiled = Command::new(compiler).args(["-O1", "-shared", "-fPIC", "-o"]).arg(&library).arg(source).status();
        assert!(compiled.expect("a C compiler, which the build needs, too").success());
        fs::write(folder.path().join("orders"), [0; 32]).expect("a file");
        let orders = File::options().write(true).open(folder.path().join("orders")).expect("the file");
        Saboteur { folder, orders }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// What the processes are to be started with.
    pub fn environment(&self) -> [(String, String); 2] {
        [("LD_PRELOAD", "saboteur.so"), ("SABOTEUR_ORDERS", "orders")]
            .map(|(name, file)| (name.to_owned(), self.path(file).display().to_string()))
    }

    /// From now on no sync of this process ends.
    pub fn hang_disk_of(&self, pid: u32) {
        self.order(0, i64::from(pid));
    }

    /// All of them end.
    pub fn release_disks(&self) {
        self.order(0, 0);
    }

    /// From now on the disk of this process is full.
    pub fn fill_disk_of(&self, pid: u32) {
        self.order(3, i64::from(pid));
    }

    /// Sets the clock of this process.
    pub fn set_clock_of(&self, pid: u32, seconds: i64) {
        self.order(2, seconds);
        self.order(1, i64::from(pid));
    }

    fn order(&self, place: u64, what: i64) {
        self.orders.write_all_at(&what.to_ne_bytes(), 8 * place).expect("the file");
    }
}
