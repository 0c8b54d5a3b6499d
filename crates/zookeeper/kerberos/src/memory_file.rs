//! A file in memory with a path, for a library that takes only paths. It needs no writable file
//! system.

use std::fs::File;
use std::io::{Result, Write};
use std::os::fd::AsRawFd;

/// The start of the path of every such file.
pub const MEMORY_FILE_PREFIX: &str = "/proc/self/fd/";

/// The file exists until this is dropped.
#[derive(Debug)]
pub struct MemoryFile(File);

impl MemoryFile {
    pub fn new(contents: &[u8]) -> Result<MemoryFile> {
        let mut file = create()?;
        file.write_all(contents)?;
        Ok(MemoryFile(file))
    }

    pub fn path(&self) -> String {
        format!("{MEMORY_FILE_PREFIX}{}", self.0.as_raw_fd())
    }

    /// Keeps the file open, at the same path, in the programs that this process executes.
    pub fn keep_across_exec(&self) -> Result<()> {
        Ok(rustix::io::fcntl_setfd(&self.0, rustix::io::FdFlags::empty())?)
    }
}

#[cfg(target_os = "linux")]
fn create() -> Result<File> {
    Ok(rustix::fs::memfd_create("kerberos", rustix::fs::MemfdFlags::CLOEXEC)?.into())
}

#[cfg(not(target_os = "linux"))]
fn create() -> Result<File> {
    Err(std::io::ErrorKind::Unsupported.into())
}
