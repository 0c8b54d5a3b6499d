//! Disk and clock faults that need no root, through `LD_PRELOAD`. Go makes its system calls without the C library, and ignores them.

use cli::processes::namespaces::execute;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;
use tempfile::TempDir;

/// Controls the processes that were started with [`Shim::environment`].
pub struct Shim {
    dir: TempDir,
    /// Holds the `struct control` of `saboteur.c`.
    control: File,
}

impl Shim {
    pub fn new() -> Shim {
        let dir = tempfile::tempdir().expect("create temp dir");
        let mut compiler = Command::new(std::env::var_os("CC").unwrap_or_else(|| "cc".into()));
        compiler.args(["-xc", "-", "-O1", "-shared", "-fPIC", "-o"]).arg(dir.path().join("saboteur.so"));
        execute(&mut compiler, include_str!("saboteur.c")).expect("compile the shim");

        let control = File::create(dir.path().join("control")).expect("create the control file");
        control.set_len(24).expect("extend the control file");
        Shim { dir, control }
    }

    pub fn environment(&self) -> [(String, String); 2] {
        let variable = |(name, file): (&str, &str)| (name.to_owned(), self.dir.path().join(file).display().to_string());
        [("LD_PRELOAD", "saboteur.so"), ("SABOTEUR_CONTROL", "control")].map(variable)
    }

    /// Also applies to syncs that are already waiting.
    pub fn set_sync_delay(&self, milliseconds: i64) {
        self.set(0, milliseconds);
    }

    pub fn set_clock_offset(&self, seconds: i64) {
        self.set(1, seconds);
    }

    pub fn set_full(&self, is_full: bool) {
        self.set(2, is_full.into());
    }

    fn set(&self, field: u64, value: i64) {
        self.control.write_all_at(&value.to_ne_bytes(), 8 * field).expect("write the control file");
    }
}
