//! Chooses the endpoints to connect to.
//!
//! A running `quorate dev` leaves a note of its members in the folder for this user's running programs, so that
//! `quorate get` needs no `--endpoints` beside it.

use super::member::MemberUrlAndTls;
use crate::cli::TlsArgs;
use rustix::fs::OFlags;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use std::env;
use std::fs;
use std::io::{self, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

/// Where a member listens if nothing else is known.
const DEFAULT: &str = "127.0.0.1:2379";

/// The product whose clients a note is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Product {
    /// etcd's.
    Etcd,
    /// ZooKeeper's.
    Zookeeper,
}

/// The note that a running `quorate dev` leaves for clients on the same machine.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DevEndpointsFile {
    /// The supervisor's process; the note is void once that is gone.
    pub(crate) pid: u32,
    /// The members' addresses for clients: URLs, or `host:port` for ZooKeeper.
    pub(crate) endpoints: Vec<String>,
    /// With what the members are spoken to, if they speak TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tls: Option<DevTlsFiles>,
}

impl DevEndpointsFile {
    fn listens_at(&self, address: &str) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.rsplit("://").next() == Some(address))
    }
}

/// The files that a client needs for a dev cluster with TLS.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DevTlsFiles {
    pub(crate) cacert: String,
    pub(crate) cert: String,
    pub(crate) key: String,
}

impl From<DevTlsFiles> for TlsArgs {
    fn from(files: DevTlsFiles) -> TlsArgs {
        let DevTlsFiles { cacert, cert, key } = files;
        TlsArgs { cacert: Some(cacert), cert: Some(cert), key: Some(key), ..TlsArgs::default() }
    }
}

/// Like [`choose`], but a member at the default address takes precedence over a dev cluster: backups run unattended.
pub(super) fn choose_for_backup(given: &[String], tls: &TlsArgs) -> Result<Vec<MemberUrlAndTls>, String> {
    let is_listening =
        || DEFAULT.parse().is_ok_and(|address| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok());
    let has_dev_elsewhere = || read_dev(&note_path(Product::Etcd)).is_some_and(|dev| !dev.listens_at(DEFAULT));
    if given.iter().all(String::is_empty) && has_dev_elsewhere() && is_listening() {
        return choose(&[DEFAULT.to_owned()], tls);
    }
    choose(given, tls)
}

/// The members to ask, in order: those given, else a running dev's, else etcd's default.
pub(super) fn choose(given: &[String], tls: &TlsArgs) -> Result<Vec<MemberUrlAndTls>, String> {
    let given: Vec<&String> = given.iter().filter(|endpoint| !endpoint.is_empty()).collect();
    if !given.is_empty() {
        let urls: Result<_, String> = given.into_iter().map(|endpoint| url(endpoint, tls)).collect();
        return MemberUrlAndTls::all(urls?, tls);
    }
    match select_dev(Product::Etcd, DEFAULT) {
        Some(DevEndpointsFile { endpoints, tls: Some(files), .. }) if *tls == TlsArgs::default() => {
            MemberUrlAndTls::all(endpoints, &files.into())
        }
        Some(DevEndpointsFile { endpoints, .. }) => MemberUrlAndTls::all(endpoints, tls),
        None => MemberUrlAndTls::all(vec![url(DEFAULT, tls)?], tls),
    }
}

/// A running dev cluster, to use in place of the address `default`. The user is told if that makes a difference.
pub(crate) fn select_dev(kind: Product, default: &str) -> Option<DevEndpointsFile> {
    static NOTICE: Once = Once::new();
    let dev = read_dev(&note_path(kind))?;
    if !dev.listens_at(default) {
        NOTICE.call_once(|| eprintln!("quorate: using the `quorate dev` cluster at {}, not {default}", dev.endpoints.join(",")));
    }
    Some(dev)
}

/// `host:port` with or without a scheme, as etcdctl takes it.
fn url(endpoint: &str, tls: &TlsArgs) -> Result<String, String> {
    let (scheme, address) = match endpoint.split_once("://") {
        None if tls.is_wanted() => ("https", endpoint),
        None => ("http", endpoint),
        Some((scheme @ ("http" | "https"), address)) => (scheme, address),
        Some(_) => return Err(format!("--endpoints {endpoint:?} is no address; expected host:port")),
    };
    let address = address.trim_end_matches('/');
    match address.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(format!("{scheme}://{address}")),
        _ => Err(format!("--endpoints {endpoint:?} is no address; expected host:port, such as {DEFAULT}")),
    }
}

/// Tells clients on this machine where a dev cluster's members listen.
pub(crate) fn remember_dev(kind: Product, state: &DevEndpointsFile) -> io::Result<()> {
    write_note(&note_path(kind), state)
}

fn write_note(path: &Path, state: &DevEndpointsFile) -> io::Result<()> {
    let aside = path.with_extension(state.pid.to_string());
    // The directory may be shared with other users: never write through an existing file or link.
    let _ = fs::remove_file(&aside);
    fs::File::options().write(true).create_new(true).mode(0o600).open(&aside)?.write_all(&serde_json::to_vec(state)?)?;
    fs::rename(&aside, path).inspect_err(|_| drop(fs::remove_file(&aside)))
}

/// Removes the note of this process, unless another `quorate dev` has replaced it since.
pub(crate) fn forget_dev(kind: Product) {
    forget(&note_path(kind));
}

fn forget(path: &Path) {
    if read_note(path).is_some_and(|dev| dev.pid == std::process::id()) {
        // One that stays is void anyhow once this process is gone.
        let _ = fs::remove_file(path);
    }
}

/// The note of a dev whose supervisor still runs.
fn read_dev(path: &Path) -> Option<DevEndpointsFile> {
    read_note(path).filter(|dev| Path::new("/proc").join(dev.pid.to_string()).exists() && !dev.endpoints.is_empty())
}

/// Reads the file only if no other user can have written it.
fn read_note(path: &Path) -> Option<DevEndpointsFile> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = fs::File::options().read(true).custom_flags(flags).open(path).ok()?;
    file.metadata().ok().filter(|found| found.is_file() && found.uid() == geteuid().as_raw() && found.mode() & 0o022 == 0)?;
    serde_json::from_reader(BufReader::new(file)).ok()
}

fn note_path(kind: Product) -> PathBuf {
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
    fn endpoints_take_etcdctls_forms() {
        for (given, url_text) in [
            ("127.0.0.1:2379", "http://127.0.0.1:2379"),
            ("http://localhost:1/", "http://localhost:1"),
            ("[::1]:2379", "http://[::1]:2379"),
            ("https://a:1", "https://a:1"),
        ] {
            assert_eq!(url(given, &TlsArgs::default()).as_deref(), Ok(url_text));
        }
        let with_authority = TlsArgs { cacert: Some("ca.pem".to_owned()), ..TlsArgs::default() };
        for (given, url_text) in [("a:1", "https://a:1"), ("http://a:1", "http://a:1")] {
            assert_eq!(url(given, &with_authority).as_deref(), Ok(url_text));
        }
        for bad in ["localhost", "unix:///x", "a:b", ":2379"] {
            assert!(url(bad, &TlsArgs::default()).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_note_counts_while_its_writer_runs() {
        let folder = tempfile::tempdir().expect("the temporary folder can be written");
        let path = folder.path().join("note");
        let state = |pid| DevEndpointsFile { pid, endpoints: vec!["http://127.0.0.1:1".to_owned()], tls: None };
        for (pid, counts) in [(std::process::id(), true), (u32::MAX, false)] {
            write_note(&path, &state(pid)).expect("the temporary folder can be written");
            assert_eq!(read_dev(&path).is_some(), counts, "{pid}");
        }
        fs::write(&path, "{").expect("the temporary folder can be written");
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
        // Only root can give a file away.
        let is_given_away = chown(&path, Some(geteuid().as_raw() + 1), None).is_ok();
        assert_eq!(read_dev(&path).is_none(), is_given_away);
    }

    #[test]
    fn a_dev_takes_back_its_own_note_and_no_other() {
        let folder = tempfile::tempdir().expect("the temporary folder can be written");
        let path = folder.path().join("note");
        for (pid, stays) in [(std::process::id(), false), (u32::MAX, true)] {
            let state = DevEndpointsFile { pid, endpoints: vec!["http://127.0.0.1:1".to_owned()], tls: None };
            write_note(&path, &state).expect("the temporary folder can be written");
            forget(&path);
            assert_eq!(path.exists(), stays, "{pid}");
        }
    }
}
