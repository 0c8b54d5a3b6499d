//! Configuration through `ZOO_*` variables instead of zoo.cfg, as in the official ZooKeeper image.
//!
//! | variable | becomes |
//! |---|---|
//! | `ZOO_DATA_DIR`, `ZOO_TICK_TIME`, … | one line each |
//! | `ZOO_SERVERS` | one line per word: `server.1=zoo1:2888:3888;2181` |
//! | `ZOO_CFG_EXTRA` | one line per word |
//! | `ZOO_MY_ID` | the `myid` file |
//!
//! Existing files are never overwritten.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The keys that the official image always writes, in its order, as (key, variable, default).
const KEYS: [(&str, &str, &str); 10] = [
    ("dataDir", "ZOO_DATA_DIR", "/data"),
    ("dataLogDir", "ZOO_DATA_LOG_DIR", "/datalog"),
    ("tickTime", "ZOO_TICK_TIME", "2000"),
    ("initLimit", "ZOO_INIT_LIMIT", "5"),
    ("syncLimit", "ZOO_SYNC_LIMIT", "2"),
    ("autopurge.snapRetainCount", "ZOO_AUTOPURGE_SNAPRETAINCOUNT", "3"),
    ("autopurge.purgeInterval", "ZOO_AUTOPURGE_PURGEINTERVAL", "0"),
    ("maxClientCnxns", "ZOO_MAX_CLIENT_CNXNS", "60"),
    ("standaloneEnabled", "ZOO_STANDALONE_ENABLED", "true"),
    ("admin.enableServer", "ZOO_ADMINSERVER_ENABLED", "true"),
];

/// The default of `ZOO_SERVERS`.
const STANDALONE_SERVERS: &str = "server.1=localhost:2888:3888;2181";

/// The files and directories that the variables describe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EntrypointFiles {
    /// The contents of zoo.cfg.
    pub(super) text: String,
    /// The directory of zoo.cfg.
    conf: PathBuf,
    my_id: String,
    /// The directories that the server writes to, starting with the data directory.
    pub dirs: Vec<PathBuf>,
}

/// One of the [`EntrypointFiles`] could not be written.
#[derive(Debug, thiserror::Error)]
#[error("cannot write {}: {error}", .path.display())]
pub struct EntrypointWriteError {
    path: PathBuf,
    error: std::io::Error,
}

impl EntrypointFiles {
    /// Returns `None` without `ZOO_DATA_DIR`, which the image always sets.
    pub(super) fn from_env(env_var: &dyn Fn(&str) -> Option<String>) -> Option<EntrypointFiles> {
        env_var("ZOO_DATA_DIR")?;
        let value = |name: &str, default: &str| env_var(name).unwrap_or_else(|| default.to_owned());
        let words = |name: &str, default: &str| {
            value(name, default).split_whitespace().map(str::to_owned).collect::<Vec<_>>()
        };
        let mut lines: Vec<String> = KEYS
            .iter()
            .map(|(key, name, default)| format!("{key}={}", value(name, default)))
            .collect();
        lines.extend(words("ZOO_SERVERS", STANDALONE_SERVERS));
        lines.extend(
            env_var("ZOO_4LW_COMMANDS_WHITELIST")
                .map(|list| format!("4lw.commands.whitelist={list}")),
        );
        lines.extend(words("ZOO_CFG_EXTRA", ""));
        let dirs =
            [("ZOO_DATA_DIR", "/data"), ("ZOO_DATA_LOG_DIR", "/datalog"), ("ZOO_LOG_DIR", "/logs")];
        Some(EntrypointFiles {
            text: lines.join("\n") + "\n",
            conf: value("ZOO_CONF_DIR", "/conf").into(),
            my_id: value("ZOO_MY_ID", "1"),
            dirs: dirs.map(|(name, default)| PathBuf::from(value(name, default))).to_vec(),
        })
    }

    /// The path of zoo.cfg, which may not exist.
    pub fn config_path(&self) -> PathBuf {
        self.conf.join("zoo.cfg")
    }

    /// Creates the missing files. If zoo.cfg is not writable, the server reads the variables
    /// directly.
    pub fn write(&self) -> Result<(), EntrypointWriteError> {
        for dir in &self.dirs {
            let _ = create_data_dir(dir);
        }
        let written = write_if_missing(&self.config_path(), &self.text);
        let is_unwritable = |error: &std::io::Error| {
            matches!(
                error.kind(),
                ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied | ErrorKind::NotFound
            )
        };
        match written {
            Err(error) if !is_unwritable(&error) => {
                return Err(EntrypointWriteError { path: self.config_path(), error });
            }
            _ => {}
        }
        self.write_id()
    }

    /// Writes `myid` unless it exists.
    pub(super) fn write_id(&self) -> Result<(), EntrypointWriteError> {
        let path = self.dirs[0].join("myid");
        write_if_missing(&path, &format!("{}\n", self.my_id))
            .map_err(|error| EntrypointWriteError { path, error })
    }
}

/// Missing parents follow the umask, because root may go on to give only the directory itself to
/// the server's user.
pub(super) fn create_data_dir(dir: &Path) -> std::io::Result<()> {
    if let Some(parent) = dir.parent() {
        fs::create_dir_all(parent)?;
    }
    storage::permissions::create_dir_all(dir)
}

fn write_if_missing(path: &Path, text: &str) -> std::io::Result<()> {
    if path.exists() { Ok(()) } else { fs::write(path, text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(variables: &[(&str, &str)]) -> Option<EntrypointFiles> {
        let find = |name: &str| {
            variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
        };
        EntrypointFiles::from_env(&find)
    }

    /// The expected text was captured from the zookeeper:3.9 image.
    #[test]
    fn generated_config_matches_official_image() {
        let text = "dataDir=/data\ndataLogDir=/datalog\ntickTime=2000\ninitLimit=5\nsyncLimit=2\n\
             autopurge.snapRetainCount=3\nautopurge.purgeInterval=0\nmaxClientCnxns=60\n\
             standaloneEnabled=true\nadmin.enableServer=true\n";
        let standalone = files(&[("ZOO_DATA_DIR", "/data")]).expect("ZOO_DATA_DIR is set");
        assert_eq!(standalone.text, format!("{text}server.1=localhost:2888:3888;2181\n"));
        assert_eq!((standalone.my_id.as_str(), files(&[("ZOO_MY_ID", "1")])), ("1", None));
        let member = files(&[
            ("ZOO_DATA_DIR", "/data"),
            ("ZOO_TICK_TIME", "100"),
            ("ZOO_SERVERS", "server.1=a:1:2;3 \n server.2=b:1:2;3"),
            ("ZOO_4LW_COMMANDS_WHITELIST", "srvr, mntr"),
            ("ZOO_CFG_EXTRA", "snapCount=5 quorumListenOnAllIPs=true"),
        ]);
        assert_eq!(
            member.expect("ZOO_DATA_DIR is set").text,
            text.replace("2000", "100")
                + "server.1=a:1:2;3\nserver.2=b:1:2;3\n4lw.commands.whitelist=srvr, mntr\n\
                     snapCount=5\nquorumListenOnAllIPs=true\n"
        );
    }

    #[test]
    fn existing_files_are_not_overwritten() {
        let root = tempfile::tempdir().expect("create temp dir");
        let path_of = |name: &str| root.path().join(name).display().to_string();
        let data = path_of("data");
        let conf = path_of("conf");
        fs::create_dir(&conf).expect("create directory");
        let variables = |id| {
            let dirs = [("ZOO_DATA_LOG_DIR", path_of("log")), ("ZOO_LOG_DIR", path_of("logs"))];
            let all =
                [("ZOO_DATA_DIR", data.clone()), ("ZOO_CONF_DIR", conf.clone()), ("ZOO_MY_ID", id)];
            all.into_iter().chain(dirs).collect::<Vec<_>>()
        };
        for id in ["2", "3"] {
            let all = variables(id.to_owned());
            let files =
                files(&all.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>());
            files.expect("ZOO_DATA_DIR is set").write().expect("write entrypoint files");
        }
        assert_eq!(fs::read_to_string(root.path().join("data/myid")).expect("read myid"), "2\n");
        assert!(
            fs::read_to_string(root.path().join("conf/zoo.cfg"))
                .expect("read zoo.cfg")
                .starts_with(&format!("dataDir={data}\n"))
        );
    }
}
