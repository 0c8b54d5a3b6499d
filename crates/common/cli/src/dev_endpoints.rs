//! Lets clients discover a running dev cluster.
//!
//! `quorate dev` writes its endpoints to a file in the user's runtime directory, so that commands
//! such as `quorate get` work without `--endpoints`.

use rustix::fs::OFlags;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use std::env;
use std::fs;
use std::io::{self, BufReader, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Once;

/// The API that a dev cluster serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Product {
    Etcd,
    Zookeeper,
}

/// The discovery file that `quorate dev` writes for local clients.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DevEndpointsFile {
    /// The supervisor's pid. The file is stale once that process exits.
    pub pid: u32,
    /// Client endpoints: URLs for etcd, `host:port` for ZooKeeper.
    pub endpoints: Vec<String>,
    /// Client credentials, if the cluster uses TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<DevTlsFiles>,
}

impl DevEndpointsFile {
    pub fn listens_at(&self, address: &str) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.rsplit("://").next() == Some(address))
    }
}

/// The files that a client needs for a dev cluster with TLS.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DevTlsFiles {
    pub cacert: String,
    pub cert: String,
    pub key: String,
}

/// Returns the running dev cluster, if any, to use instead of `default`. Prints a notice if its
/// endpoints do not include `default`.
pub fn select_dev(kind: Product, default: &str) -> Option<DevEndpointsFile> {
    static NOTICE: Once = Once::new();
    let dev = read_dev(&endpoints_file_path(kind))?;
    if !dev.listens_at(default) {
        NOTICE.call_once(|| {
            eprintln!(
                "quorate: using the `quorate dev` cluster at {}, not {default}",
                dev.endpoints.join(",")
            )
        });
    }
    Some(dev)
}

/// Publishes a dev cluster's endpoints to local clients.
pub fn register_dev(kind: Product, state: &DevEndpointsFile) -> io::Result<()> {
    write_file(&endpoints_file_path(kind), state)
}

fn write_file(path: &Path, state: &DevEndpointsFile) -> io::Result<()> {
    let temp_path = path.with_extension(state.pid.to_string());
    // The directory may be shared with other users: never write through an existing file or link.
    let _ = fs::remove_file(&temp_path);
    fs::File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temp_path)?
        .write_all(&serde_json::to_vec(state)?)?;
    fs::rename(&temp_path, path).inspect_err(|_| drop(fs::remove_file(&temp_path)))
}

/// Removes this process's endpoints file, unless another `quorate dev` has replaced it.
pub fn unregister_dev(kind: Product) {
    remove_own_file(&endpoints_file_path(kind));
}

fn remove_own_file(path: &Path) {
    if read_trusted_file(path).is_some_and(|dev| dev.pid == std::process::id()) {
        // Best effort: a leftover file is ignored once this process exits.
        let _ = fs::remove_file(path);
    }
}

/// Reads an endpoints file. Returns `None` if its supervisor has exited.
pub fn read_dev(path: &Path) -> Option<DevEndpointsFile> {
    read_trusted_file(path)
        .filter(|dev| crate::processes::exists(dev.pid) && !dev.endpoints.is_empty())
}

/// Reads the file only if no other user can have written it.
fn read_trusted_file(path: &Path) -> Option<DevEndpointsFile> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = fs::File::options().read(true).custom_flags(flags).open(path).ok()?;
    file.metadata().ok().filter(|metadata| {
        metadata.is_file() && metadata.uid() == geteuid().as_raw() && metadata.mode() & 0o022 == 0
    })?;
    serde_json::from_reader(BufReader::new(file)).ok()
}

pub fn endpoints_file_path(kind: Product) -> PathBuf {
    let name = match kind {
        Product::Etcd => "quorate-dev",
        Product::Zookeeper => "quorate-dev-zookeeper",
    };
    match env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|dir| dir.is_dir()) {
        Some(dir) => dir.join(format!("{name}.json")),
        None => env::temp_dir().join(format!("{name}-{}.json", rustix::process::getuid().as_raw())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::skip::skip;
    use std::os::unix::fs::{PermissionsExt, chown, symlink};

    #[test]
    fn file_is_valid_while_supervisor_runs() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let path = dir.path().join("note");
        let state = |pid| DevEndpointsFile {
            pid,
            endpoints: vec!["http://127.0.0.1:1".to_owned()],
            tls: None,
        };
        for (pid, is_valid) in [(std::process::id(), true), (u32::MAX, false)] {
            write_file(&path, &state(pid)).expect("write endpoints file");
            assert_eq!(read_dev(&path).is_some(), is_valid, "{pid}");
        }
        fs::write(&path, "{").expect("write malformed file");
        assert_eq!(read_dev(&path), None);
    }

    #[test]
    fn file_writable_by_other_users_is_ignored() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("note");
        let link = root.path().join("link");
        let state = DevEndpointsFile {
            pid: std::process::id(),
            endpoints: vec!["http://127.0.0.1:1".to_owned()],
            tls: None,
        };
        write_file(&path, &state).unwrap();
        symlink(&path, &link).unwrap();
        assert_eq!((read_dev(&path), read_dev(&link)), (Some(state), None));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o666)).unwrap();
        assert_eq!(read_dev(&path), None);
    }

    #[test]
    fn file_of_another_user_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("note");
        let state = DevEndpointsFile {
            pid: std::process::id(),
            endpoints: vec!["http://127.0.0.1:1".to_owned()],
            tls: None,
        };
        write_file(&path, &state).unwrap();
        assert_eq!(read_dev(&path), Some(state));

        if let Err(error) = chown(&path, Some(geteuid().as_raw() + 1), None) {
            return skip(&format!("changing a file's owner needs root: {error}"));
        }
        assert_eq!(read_dev(&path), None);
    }

    #[test]
    fn supervisor_removes_only_its_own_file() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let path = dir.path().join("note");
        for (pid, is_kept) in [(std::process::id(), false), (u32::MAX, true)] {
            let state = DevEndpointsFile {
                pid,
                endpoints: vec!["http://127.0.0.1:1".to_owned()],
                tls: None,
            };
            write_file(&path, &state).expect("write endpoints file");
            remove_own_file(&path);
            assert_eq!(path.exists(), is_kept, "{pid}");
        }
    }
}
