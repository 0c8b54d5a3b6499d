//! The settings of ZooKeeper's official image: `ZOO_*` variables in the place of a zoo.cfg.
//!
//! | variable | becomes |
//! |---|---|
//! | `ZOO_DATA_DIR`, `ZOO_TICK_TIME`, … | a line each |
//! | `ZOO_SERVERS` | a line for each word: `server.1=zoo1:2888:3888;2181` |
//! | `ZOO_CFG_EXTRA` | a line for each word |
//! | `ZOO_MY_ID` | the file `myid` |
//!
//! Files that are there stay as they are.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The keys that are always there, each with its variable and what that image sets it to, in that image's order.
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

/// Who stands alone.
const ALONE: &str = "server.1=localhost:2888:3888;2181";

/// The files and folders that the variables describe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EntrypointFiles {
    /// zoo.cfg.
    pub(super) text: String,
    /// Its folder.
    conf: PathBuf,
    my_id: String,
    /// The folders that the server writes into; the first is that of its data.
    pub folders: Vec<PathBuf>,
}

impl EntrypointFiles {
    /// `None`: this is no such image, for it would say where the data is.
    pub(super) fn of(variable: &dyn Fn(&str) -> Option<String>) -> Option<EntrypointFiles> {
        variable("ZOO_DATA_DIR")?;
        let value = |name: &str, default: &str| variable(name).unwrap_or_else(|| default.to_owned());
        let words = |name: &str, default: &str| value(name, default).split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let mut lines: Vec<String> = KEYS.iter().map(|(key, name, default)| format!("{key}={}", value(name, default))).collect();
        lines.extend(words("ZOO_SERVERS", ALONE));
        lines.extend(variable("ZOO_4LW_COMMANDS_WHITELIST").map(|list| format!("4lw.commands.whitelist={list}")));
        lines.extend(words("ZOO_CFG_EXTRA", ""));
        let folders = [("ZOO_DATA_DIR", "/data"), ("ZOO_DATA_LOG_DIR", "/datalog"), ("ZOO_LOG_DIR", "/logs")];
        Some(EntrypointFiles {
            text: lines.join("\n") + "\n",
            conf: value("ZOO_CONF_DIR", "/conf").into(),
            my_id: value("ZOO_MY_ID", "1"),
            folders: folders.map(|(name, default)| PathBuf::from(value(name, default))).to_vec(),
        })
    }

    /// Where zoo.cfg is, or would be.
    pub fn config(&self) -> PathBuf {
        self.conf.join("zoo.cfg")
    }

    /// Writes those that are not there. Without zoo.cfg, as where nothing can be written, the server goes by the variables.
    pub fn write(&self) -> Result<(), String> {
        for folder in &self.folders {
            let _ = fs::create_dir_all(folder);
        }
        let written = write_new(&self.config(), &self.text);
        let is_readable_only = |error: &std::io::Error| {
            matches!(error.kind(), ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied | ErrorKind::NotFound)
        };
        match written {
            Err(error) if !is_readable_only(&error) => {
                return Err(format!("cannot write {}: {error}", self.config().display()));
            }
            _ => {}
        }
        self.write_id()
    }

    /// Writes who this server is, if it is not said yet.
    pub(super) fn write_id(&self) -> Result<(), String> {
        let path = self.folders[0].join("myid");
        write_new(&path, &format!("{}\n", self.my_id)).map_err(|error| format!("cannot write {}: {error}", path.display()))
    }
}

/// Writes a file unless there is one.
fn write_new(path: &Path, text: &str) -> std::io::Result<()> {
    if path.exists() { Ok(()) } else { fs::write(path, text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(variables: &[(&str, &str)]) -> Option<EntrypointFiles> {
        let find = |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        EntrypointFiles::of(&find)
    }

    /// What the image zookeeper:3.9 writes, by trial.
    #[test]
    fn the_variables_become_the_lines_of_the_official_image() {
        let text = "dataDir=/data\ndataLogDir=/datalog\ntickTime=2000\ninitLimit=5\nsyncLimit=2\nautopurge.snapRetainCount=3\n\
                    autopurge.purgeInterval=0\nmaxClientCnxns=60\nstandaloneEnabled=true\nadmin.enableServer=true\n";
        let alone = files(&[("ZOO_DATA_DIR", "/data")]).expect("it says where the data is");
        assert_eq!(alone.text, format!("{text}server.1=localhost:2888:3888;2181\n"));
        assert_eq!((alone.my_id.as_str(), files(&[("ZOO_MY_ID", "1")])), ("1", None));
        let one = files(&[
            ("ZOO_DATA_DIR", "/data"),
            ("ZOO_TICK_TIME", "100"),
            ("ZOO_SERVERS", "server.1=a:1:2;3 \n server.2=b:1:2;3"),
            ("ZOO_4LW_COMMANDS_WHITELIST", "srvr, mntr"),
            ("ZOO_CFG_EXTRA", "snapCount=5 quorumListenOnAllIPs=true"),
        ]);
        assert_eq!(
            one.expect("it says where the data is").text,
            text.replace("2000", "100")
                + "server.1=a:1:2;3\nserver.2=b:1:2;3\n4lw.commands.whitelist=srvr, mntr\nsnapCount=5\nquorumListenOnAllIPs=true\n"
        );
    }

    #[test]
    fn files_that_are_there_stay() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let place = |name: &str| root.path().join(name).display().to_string();
        let (data, conf) = (place("data"), place("conf"));
        fs::create_dir(&conf).expect("a folder");
        let variables = |id| {
            let folders = [("ZOO_DATA_LOG_DIR", place("log")), ("ZOO_LOG_DIR", place("logs"))];
            let all = [("ZOO_DATA_DIR", data.clone()), ("ZOO_CONF_DIR", conf.clone()), ("ZOO_MY_ID", id)];
            all.into_iter().chain(folders).collect::<Vec<_>>()
        };
        for id in ["2", "3"] {
            let all = variables(id.to_owned());
            let files = files(&all.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>());
            files.expect("it says where the data is").write().expect("folders that can be written");
        }
        assert_eq!(fs::read_to_string(root.path().join("data/myid")).expect("a file"), "2\n");
        assert!(fs::read_to_string(root.path().join("conf/zoo.cfg")).expect("a file").starts_with(&format!("dataDir={data}\n")));
    }
}
