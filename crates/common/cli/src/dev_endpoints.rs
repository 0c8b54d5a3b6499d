//! Lets clients discover a running dev cluster.
//!
//! `quorate dev` writes its endpoints to a file in the user's runtime directory, so that commands such as `quorate get` work
//! without `--endpoints`.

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

/// Returns the running dev cluster, if any, to use instead of `default`. Prints a notice if its endpoints do not include
/// `default`.
pub fn select_dev(kind: Product, default: &str) -> Option<DevEndpointsFile> {
    static NOTICE: Once = Once::new();
    let dev = read_dev(&note_path(kind))?;
    if !dev.listens_at(default) {
        NOTICE.call_once(|| eprintln!("quorate: using the `quorate dev` cluster at {}, not {default}", dev.endpoints.join(",")));
    }
    Some(dev)
}

/// Publishes a dev cluster's endpoints to local clients.
pub fn remember_dev(kind: Product, state: &DevEndpointsFile) -> io::Result<()> {
    write_note(&note_path(kind), state)
}

fn write_note(path: &Path, state: &DevEndpointsFile) -> io::Result<()> {
    let aside = path.with_extension(state.pid.to_string());
    // The directory may be shared with other users: never write through an existing file or link.
    let _ = fs::remove_file(&aside);
    fs::File::options().write(true).create_new(true).mode(0o600).open(&aside)?.write_all(&serde_json::to_vec(state)?)?;
    fs::rename(&aside, path).inspect_err(|_| drop(fs::remove_file(&aside)))
}

/// Removes this process's endpoints file, unless another `quorate dev` has replaced it.
pub fn forget_dev(kind: Product) {
    forget(&note_path(kind));
}

fn forget(path: &Path) {
    if read_note(path).is_some_and(|dev| dev.pid == std::process::id()) {
        // Best effort: a leftover file is ignored once this process exits.
        let _ = fs::remove_file(path);
    }
}

/// Reads an endpoints file. Returns `None` if its supervisor has exited.
pub fn read_dev(path: &Path) -> Option<DevEndpointsFile> {
    read_note(path).filter(|dev| crate::processes::exists(dev.pid) && !dev.endpoints.is_empty())
}

/// Reads the file only if no other user can have written it.
fn read_note(path: &Path) -> Option<DevEndpointsFile> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = fs::File::options().read(true).custom_flags(flags).open(path).ok()?;
    file.metadata().ok().filter(|found| found.is_file() && found.uid() == geteuid().as_raw() && found.mode() & 0o022 == 0)?;
    serde_json::from_reader(BufReader::new(file)).ok()
}

pub fn note_path(kind: Product) -> PathBuf {
    let name = match kind {
        Product::Etcd => "quorate-dev",
        Product::Zookeeper => "quorate-dev-zookeeper",
    };
    match env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|folder| folder.is_dir()) {
        Some(folder) => folder.join(format!("{name}.json")),
        None => env::temp_dir().join(format!("{name}-{}.json", rustix::process::getuid().as_raw())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_counts_while_its_writer_runs() {
        let folder = tempfile::tempdir().expect("create temp dir");
        let path = folder.path().join("note");
        let state = |pid| DevEndpointsFile { pid, endpoints: vec!["http://127.0.0.1:1".to_owned()], tls: None };
        for (pid, counts) in [(std::process::id(), true), (u32::MAX, false)] {
            write_note(&path, &state(pid)).expect("write endpoints file");
            assert_eq!(read_dev(&path).is_some(), counts, "{pid}");
        }
        fs::write(&path, "{").expect("write malformed file");
        assert_eq!(read_dev(&path), None);
    }

    #[test]
    fn a_note_that_another_user_can_have_written_is_ignored() {
        use std::os::unix::fs::{PermissionsExt, chown, symlink};
        let root = tempfile::tempdir().unwrap();
        let (path, link) = (root.path().join("note"), root.path().join("link"));
        let state = DevEndpointsFile { pid: std::process::id(), endpoints: vec!["http://127.0.0.1:1".to_owned()], tls: None };
        write_note(&path, &state).unwrap();
        symlink(&path, &link).unwrap();
        assert_eq!((read_dev(&path), read_dev(&link)), (Some(state.clone()), None));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o666)).unwrap();
        assert_eq!(read_dev(&path), None);
        write_note(&path, &state).unwrap();
        // Only root can change a file's owner.
        let is_given_away = chown(&path, Some(geteuid().as_raw() + 1), None).is_ok();
        assert_eq!(read_dev(&path).is_none(), is_given_away);
    }

    #[test]
    fn a_dev_takes_back_its_own_note_and_no_other() {
        let folder = tempfile::tempdir().expect("create temp dir");
        let path = folder.path().join("note");
        for (pid, stays) in [(std::process::id(), false), (u32::MAX, true)] {
            let state = DevEndpointsFile { pid, endpoints: vec!["http://127.0.0.1:1".to_owned()], tls: None };
            write_note(&path, &state).expect("write endpoints file");
            forget(&path);
            assert_eq!(path.exists(), stays, "{pid}");
        }
    }
}
