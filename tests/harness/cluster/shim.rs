//! Disk and clock faults that need no root, through `LD_PRELOAD`. Go makes its system calls without
//! the C library, and ignores them.

use cli::processes::namespaces::execute;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tempfile::TempDir;

/// Controls the processes that were started with [`Shim::environment`].
pub struct Shim {
    dir: TempDir,
    /// Holds the `struct control` of `saboteur.c`.
    control: File,
    has_set_sync_delay: AtomicBool,
}

impl Shim {
    pub fn new() -> Shim {
        let dir = tempfile::tempdir().expect("create temp dir");
        let mut compiler = Command::new(std::env::var_os("CC").unwrap_or_else(|| "cc".into()));
        compiler
            .args(["-xc", "-", "-O1", "-shared", "-fPIC", "-o"])
            .arg(dir.path().join("saboteur.so"));
        execute(&mut compiler, include_str!("saboteur.c")).expect("compile the shim");

        let control =
            File::create_new(dir.path().join("control")).expect("create the control file");
        control.set_len(32).expect("extend the control file");
        Shim { dir, control, has_set_sync_delay: AtomicBool::new(false) }
    }

    pub fn environment(&self) -> [(String, String); 2] {
        let variable = |(name, file): (&str, &str)| {
            (name.to_owned(), self.dir.path().join(file).display().to_string())
        };
        [("LD_PRELOAD", "saboteur.so"), ("SABOTEUR_CONTROL", "control")].map(variable)
    }

    /// Also applies to syncs that are already waiting.
    pub fn set_sync_delay(&self, milliseconds: i64) {
        self.has_set_sync_delay.store(true, Ordering::Relaxed);
        self.set(0, milliseconds);
    }

    /// Exempts the delays so far from [`Shim::was_delay_ineffective`].
    pub fn allow_ineffective_delay(&self) {
        self.has_set_sync_delay.store(false, Ordering::Relaxed);
    }

    pub fn set_clock_offset(&self, seconds: i64) {
        self.set(1, seconds);
    }

    pub fn set_full(&self, is_full: bool) {
        self.set(2, is_full.into());
    }

    /// Whether a test has delayed syncs, but no sync of these processes was affected. A member may
    /// sync after it has responded, so this waits for a while.
    pub fn was_delay_ineffective(shims: &[Shim]) -> bool {
        let is_effective = |_| {
            let is_effective = shims.iter().any(|shim| shim.get(3) != 0);
            if !is_effective {
                std::thread::sleep(Duration::from_millis(100));
            }
            is_effective
        };
        shims.iter().any(|shim| shim.has_set_sync_delay.load(Ordering::Relaxed))
            && !(0..300).any(is_effective)
    }

    fn get(&self, field: u64) -> i64 {
        let mut value = [0; 8];
        self.control.read_exact_at(&mut value, 8 * field).expect("read the control file");
        i64::from_ne_bytes(value)
    }

    fn set(&self, field: u64, value: i64) {
        self.control.write_all_at(&value.to_ne_bytes(), 8 * field).expect("write the control file");
    }
}
