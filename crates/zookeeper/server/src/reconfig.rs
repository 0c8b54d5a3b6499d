//! Dynamic reconfiguration (`reconfigEnabled`). Memberships and their addresses are stored in text
//! files next to zoo.cfg, as in Java (`QuorumPeer.setQuorumVerifier`,
//! `QuorumPeerConfig.editStaticConfig`).
//!
//! ```text
//!   zoo.cfg                    points to the active membership: dynamicConfigFile=…
//!   zoo.cfg.dynamic.100000003  the active membership, named after its version
//!   zoo.cfg.dynamic.next       a pending membership, which may not be committed
//!   zoo.cfg.bak                the original zoo.cfg, with its server lines
//! ```
//!
//! The data directory has the same memberships (see `membership`), so these files may be
//! regenerated or read-only.
//!
//! `zookeeper_member::stored_membership` selects the membership at startup.
//! `zookeeper_wire::config` interprets `reconfig` requests and wildcard hosts.

use crate::config::{Config, ReconfigSettings};
use consensus::{Entry, NodeId};
use std::fs::{File, canonicalize, remove_file, rename};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use tracing::warn;
use zab::ReconfigSetup;
use znodes::Tree;
use zookeeper_storage::Recovered;
use zookeeper_wire::config::{
    Ensemble, Server, UnreadableMembership, check_logged, check_snapshot, membership,
    read_membership,
};

/// The protocol's initial reconfig state.
pub(crate) fn reconfiguration(config: &Config, logged: &[Entry]) -> Option<ReconfigSetup> {
    let reconfig = config.reconfig.as_ref()?;
    let mut pending: Vec<_> = reconfig
        .pending
        .iter()
        .map(membership)
        .chain(logged.iter().filter_map(read_membership))
        .collect();
    pending.sort_by_key(|membership| membership.version);
    Some(ReconfigSetup { read: read_membership, present: membership(&config.ensemble), pending })
}

/// Checks that the protocol will miss no membership in the snapshot or the log. Java may have
/// written them.
pub(crate) fn check_recovered(
    config: &Config,
    recovered: &Recovered,
    tree: &Tree,
) -> Result<(), UnreadableMembership> {
    if config.reconfig.is_none() {
        return Ok(());
    }
    check_snapshot(tree, config.ensemble.version)?;
    recovered
        .reconfigs
        .iter()
        .chain(&recovered.tail)
        .try_for_each(|entry| check_logged(entry, config.ensemble.version))
}

/// Disables the files beside zoo.cfg if they cannot be written, as in a mounted ConfigMap.
pub(crate) fn skip_read_only_files(config: &mut Config) {
    if let Some(Err(error)) = DynamicConfigFiles::new(config).map(|files| files.check_writable())
        && let Some(reconfig) = &mut config.reconfig
    {
        warn!(%error, "cannot rewrite zoo.cfg: the membership is stored only in the data directory, where \
             Java ZooKeeper does not read it");
        reconfig.file = None;
    }
}

/// The dynamic configuration files beside zoo.cfg.
#[derive(Debug)]
pub(crate) struct DynamicConfigFiles {
    zoo_cfg: PathBuf,
    me: NodeId,
    /// The addresses that this server listens on.
    local: Server,
    is_tls_only: bool,
    /// The membership version that zoo.cfg refers to.
    version: u64,
    pending: Option<Ensemble>,
}

impl DynamicConfigFiles {
    pub(crate) fn new(config: &Config) -> Option<DynamicConfigFiles> {
        let ReconfigSettings { file, file_version, mut pending, .. } = config.reconfig.clone()?;
        let local = config.own_server()?.clone();
        Some(DynamicConfigFiles {
            zoo_cfg: file?,
            me: config.me(),
            local,
            is_tls_only: config.is_tls_only(),
            version: file_version,
            pending: pending.pop(),
        })
    }

    /// Checks at startup that the files are writable.
    fn check_writable(&self) -> io::Result<()> {
        let file = self.with_suffix(".dynamic.check");
        self.write(&file, b"")?;
        remove_file(&file)?;
        // An individually mounted file cannot be replaced.
        self.write(&self.zoo_cfg, &storage::whole_file::read(&self.zoo_cfg)?)
    }

    /// Durably stores the active membership and the pending one, if any.
    pub(crate) fn store(
        &mut self,
        active: &Ensemble,
        pending: Option<&Ensemble>,
    ) -> io::Result<()> {
        let next = self.with_suffix(".dynamic.next");
        if let Some(pending) = pending
            && (self.pending.as_ref() != Some(pending) || !next.exists())
        {
            self.write(&next, &lines(pending, true))?;
            self.pending = Some(pending.clone());
        }

        // A server that waits to be added needs its own line to start again. Java drops the line.
        let is_joining = self.version == 0 && !active.servers.contains_key(&self.me);
        if active.version > self.version && !is_joining {
            let mut active = active.clone();
            if let Some(server) = active.servers.get_mut(&self.me) {
                *server = server.for_listening(&self.local, self.is_tls_only);
                self.local = server.clone();
            }
            // Write the dynamic file before zoo.cfg points to it, so that a crash leaves a valid
            // configuration.
            let dynamic = self.with_suffix(&format!(".dynamic.{:x}", active.version));
            self.write(&dynamic, &lines(&active, false))?;
            self.rewrite(&dynamic, &active)?;
            self.version = active.version;
        }

        if pending.is_none() && self.pending.take().is_some() {
            match remove_file(&next) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => sync_parent_dir(&next)?,
            }
        }
        Ok(())
    }

    /// Points zoo.cfg to the dynamic file and removes the keys that moved there. Other lines are
    /// preserved.
    fn rewrite(&self, dynamic: &Path, ensemble: &Ensemble) -> io::Result<()> {
        let before = storage::whole_file::read(&self.zoo_cfg)?;
        let lines = logical_lines(&before);
        if !lines.iter().any(|line| key(line) == b"dynamicConfigFile") {
            self.write(&self.with_suffix(".bak"), &before)?;
        }
        // Keep the keys of a client port unless this server's `server.N` line has that port.
        let own = ensemble.servers.get(&self.me);
        let has_client = own.is_some_and(|server| server.client.is_some());
        let has_secure_client = own.is_some_and(|server| server.secure_client.is_some());
        let is_superseded = |line: &[u8]| {
            let key = key(line);
            let moved: &[&[u8]] =
                &[b"server.", b"group", b"weight", b"dynamicConfigFile", b"peerType", b"version"];
            moved.iter().any(|moved| key.starts_with(moved))
                || has_client && key.starts_with(b"clientPort") && key != b"clientPortListenBacklog"
                || has_secure_client && key.starts_with(b"secureClientPort")
        };
        let mut after: Vec<u8> =
            lines.into_iter().filter(|line| !is_superseded(line)).flatten().copied().collect();
        if after.last().is_some_and(|&last| last != b'\n') {
            after.push(b'\n');
        }
        writeln!(after, "dynamicConfigFile={}", std::path::absolute(dynamic)?.display())?;
        self.write(&self.zoo_cfg, &after)
    }

    /// Replaces a file atomically. It gets the same permissions as zoo.cfg, because it may contain
    /// passwords.
    fn write(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        let path = canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let mut temp_path = path.clone().into_os_string();
        temp_path.push(".tmp");
        let temp_path = PathBuf::from(temp_path);
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(&temp_path)?;
        let metadata = self.zoo_cfg.metadata()?;
        // Only root can change the owner. A volume with fixed modes refuses both changes, and needs
        // neither.
        let _ = fchown(&file, Some(metadata.uid()), Some(metadata.gid()));
        let _ = file.set_permissions(metadata.permissions());
        file.write_all(text)?;
        file.sync_all()?;
        rename(&temp_path, &path).inspect_err(|_| drop(remove_file(&temp_path)))?;
        sync_parent_dir(&path)
    }

    fn with_suffix(&self, suffix: &str) -> PathBuf {
        let mut path = self.zoo_cfg.clone().into_os_string();
        path.push(suffix);
        path.into()
    }
}

/// Renders a membership as sorted lines. Only the pending file includes the version; the active one
/// has it in its name.
fn lines(ensemble: &Ensemble, with_version: bool) -> Vec<u8> {
    let text = ensemble.to_string();
    let mut lines: Vec<&str> =
        text.lines().filter(|line| with_version || !line.starts_with("version=")).collect();
    lines.sort_unstable();
    lines.join("\n").into_bytes()
}

/// Splits a properties file into lines, keeping the terminators. A trailing backslash continues a
/// line.
fn logical_lines(text: &[u8]) -> Vec<&[u8]> {
    let mut lines = Vec::new();
    let mut start = 0;
    for (at, _) in text.iter().enumerate().filter(|&(_, &byte)| byte == b'\n') {
        let line = text[start..at].strip_suffix(b"\r").unwrap_or(&text[start..at]);
        let is_comment =
            line.trim_ascii_start().starts_with(b"#") || line.trim_ascii_start().starts_with(b"!");
        if is_comment || line.iter().rev().take_while(|&&byte| byte == b'\\').count() % 2 == 0 {
            lines.push(&text[start..=at]);
            start = at + 1;
        }
    }
    if start < text.len() {
        lines.push(&text[start..]);
    }
    lines
}

fn key(line: &[u8]) -> &[u8] {
    let line = line.trim_ascii_start();
    let end = line.iter().position(|byte| b"=: \t\r\n".contains(byte)).unwrap_or(line.len());
    &line[..end]
}

fn sync_parent_dir(path: &Path) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn joining_server_keeps_its_own_line() {
        let dir = tempfile::tempdir().unwrap();
        let zoo_cfg = dir.path().join("zoo.cfg");
        let before = "server.1=a:1:2\nserver.2=b:1:2\n";
        fs::write(&zoo_cfg, before).unwrap();
        let local = Server::parse("b:1:2").unwrap();
        let mut files = DynamicConfigFiles {
            zoo_cfg: zoo_cfg.clone(),
            me: NodeId(2),
            local,
            is_tls_only: false,
            version: 0,
            pending: None,
        };

        files.store(&"server.1=a:1:2\nversion=100000000".parse().unwrap(), None).unwrap();
        assert_eq!(fs::read_to_string(&zoo_cfg).unwrap(), before);
        files.store(&format!("{before}version=100000003").parse().unwrap(), None).unwrap();
        assert!(fs::read_to_string(&zoo_cfg).unwrap().ends_with(".dynamic.100000003\n"));
    }

    #[test]
    fn rewrite_points_to_active_membership_and_preserves_other_lines() {
        let dir = tempfile::tempdir().unwrap();
        let zoo_cfg = dir.path().join("zoo.cfg");
        let before = "# ours\ntickTime=2000\nclientPort=2181\npeerType = observer\nserver.1=a:1:2\\\n  \
             ;3\n  server.2 = b:1:2\ngroups.1=1:2\nsyncLimit=5";
        fs::write(&zoo_cfg, before).unwrap();
        let local = Server::parse("a:1:2;3").unwrap();
        let mut files = DynamicConfigFiles {
            zoo_cfg: zoo_cfg.clone(),
            me: NodeId(1),
            local,
            is_tls_only: false,
            version: 1 << 32,
            pending: None,
        };
        let read = |name: &str| fs::read_to_string(dir.path().join(name));
        let ensemble = |version: u64| -> Ensemble {
            format!("server.10=c:1:2\nserver.2=b:1:2;4\nversion={version:x}").parse().unwrap()
        };
        let old: Ensemble = "server.1=a:1:2;3\nserver.2=b:1:2".parse().unwrap();

        files.store(&old, Some(&ensemble(0x1_0000_0003))).unwrap();
        assert_eq!(
            read("zoo.cfg.dynamic.next").unwrap(),
            "server.10=c:1:2:participant\nserver.2=b:1:2:participant;0.0.0.0:4\nversion=100000003"
        );
        assert_eq!(
            read("zoo.cfg").unwrap(),
            before,
            "a pending membership leaves zoo.cfg unchanged"
        );

        fs::set_permissions(&zoo_cfg, fs::Permissions::from_mode(0o640)).unwrap();
        files.check_writable().unwrap();
        files.store(&ensemble(0x1_0000_0003), None).unwrap();
        for name in ["zoo.cfg", "zoo.cfg.bak"] {
            assert_eq!(
                dir.path().join(name).metadata().unwrap().mode() & 0o777,
                0o640,
                "{name} may hold passwords"
            );
        }
        let dynamic = dir.path().join("zoo.cfg.dynamic.100000003");
        assert_eq!(
            fs::read_to_string(&dynamic).unwrap(),
            "server.10=c:1:2:participant\nserver.2=b:1:2:participant;0.0.0.0:4"
        );
        let after = format!(
            "# ours\ntickTime=2000\nclientPort=2181\nsyncLimit=5\ndynamicConfigFile={}\n",
            dynamic.display()
        );
        assert_eq!(
            (read("zoo.cfg").unwrap(), read("zoo.cfg.bak").unwrap()),
            (after, before.to_owned())
        );
        assert!(read("zoo.cfg.dynamic.next").is_err());

        // The next change keeps the backup, and a client port in the server's line replaces
        // clientPort.
        files.me = NodeId(2);
        files.store(&ensemble(0x1_0000_0007), None).unwrap();
        assert!(
            !read("zoo.cfg").unwrap().contains("clientPort")
                && read("zoo.cfg").unwrap().ends_with(".dynamic.100000007\n")
        );
        assert_eq!(read("zoo.cfg.bak").unwrap(), before);
    }
}
