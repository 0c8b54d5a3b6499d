//! The client libraries, and the commands that start their drivers. Each function skips the test if
//! a program is missing.

use crate::support::peer;
use crate::support::zookeeper::{java, peers};
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct Library {
    pub name: &'static str,
    driver: Command,
}

impl Library {
    /// Returns the driver's command, without the address and the certificates.
    pub fn command(&self) -> Command {
        let mut command = Command::new(self.driver.get_program());
        command
            .args(self.driver.get_args())
            .envs(self.driver.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command
    }
}

pub fn zookeeper() -> Option<Vec<Library>> {
    peers().then_some(())?;
    Some(vec![
        python("kazoo", "kazoo", "kazoo_driver.py")?,
        jvm("java", "zookeeper-3.9.3", "zookeeper")?,
        jvm("curator", "curator-5.7.1", "curator")?,
        native("c", "c-driver/c-driver", &[])?,
        native("go-zookeeper", "go-driver/go-driver", &["zookeeper"])?,
    ])
}

pub fn etcd() -> Option<Vec<Library>> {
    go_etcd()?;
    Some(vec![
        python("python-etcd3", "python-etcd3", "etcd3_driver.py")?,
        python("aetcd", "python-aetcd", "aetcd_driver.py")?,
        node("npm-etcd3", "node-etcd3/node_modules", "etcd3_driver.cjs")?,
        native("clientv3", "go-driver/go-driver", &["etcd"])?,
    ])
}

pub fn zookeeper_crate() -> Option<Library> {
    peers().then_some(())?;
    native("zookeeper-client", "zookeeper-client-check", &["driver"])
}

pub fn etcd_crate() -> Option<Library> {
    go_etcd()?;
    native("etcd-client", "etcd-client-check", &["driver"])
}

fn go_etcd() -> Option<PathBuf> {
    peer("etcd-3.5.16/etcd").and_then(|_| peer("etcdctl-3.5.16/etcdctl"))
}

fn python(name: &'static str, package: &str, script: &str) -> Option<Library> {
    let mut driver = Command::new("python3");
    driver.arg("-B").arg(source(script)).env("PYTHONPATH", peer(package)?);
    Some(Library { name, driver })
}

fn node(name: &'static str, modules: &str, script: &str) -> Option<Library> {
    let mut driver = Command::new("node");
    driver.arg(source(script)).env("NODE_PATH", peer(modules)?);
    Some(Library { name, driver })
}

fn jvm(name: &'static str, bundle: &str, mode: &str) -> Option<Library> {
    peer(bundle)?;
    let mut driver = java(bundle, &[peer("java-driver")?], "JavaDriver");
    driver.arg(mode);
    Some(Library { name, driver })
}

fn native(name: &'static str, program: &str, arguments: &[&str]) -> Option<Library> {
    let mut driver = Command::new(peer(program)?);
    driver.args(arguments);
    Some(Library { name, driver })
}

fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/drivers").join(file)
}
