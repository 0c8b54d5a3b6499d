//! Continuous backup of a mixed cluster under load, leader kills and an outage of the archive. Twenty random points must restore to
//! exactly what a client has recorded, and the original server must start from one of them.

mod etcd;
mod s3;
mod zookeeper;

use crate::support::random::RequestRng;
use crate::support::{peer, quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use tempfile::TempDir;

const INTERVAL: &str = "1s";
const RESTORED_POINTS: usize = 20;

type State = BTreeMap<String, String>;
type Environment<'a> = &'a [(&'a str, &'a str)];

/// Two Quorate members and an original.
trait Product {
    const POINT_OPTION: &str;
    const POINT_FIELD: &str;

    fn start(url: &str, environment: Environment<'_>) -> Self;
    /// Kills the leader, and starts it again once the others have replaced it.
    fn restart_leader(&mut self);
    /// The arguments of a command that writes other keys for a moment, and of `status`.
    fn load_and_status(&self) -> [String; 2];
    /// Returns the write's revision or zxid.
    fn put(&self, key: &str, value: &str) -> u64;
    fn delete(&self, key: &str);
    /// Restores a snapshot with the ordinary command, starts a server on it, and reads the keys.
    fn read_snapshot(file: &Path, with_original: bool) -> State;
}

trait Archive {
    fn url(&self) -> String;
    fn environment(&self) -> Vec<(&str, &str)>;
    fn set_reachable(&mut self, is_reachable: bool);
}

struct Directory(TempDir);

impl Archive for Directory {
    fn url(&self) -> String {
        self.0.path().join("archive").display().to_string()
    }

    fn environment(&self) -> Vec<(&str, &str)> {
        Vec::new()
    }

    fn set_reachable(&mut self, is_reachable: bool) {
        let (path, away) = (PathBuf::from(self.url()), self.0.path().join("away"));
        if is_reachable { fs::rename(away, path) } else { fs::rename(path, away) }.unwrap();
    }
}

#[test]
fn etcd_restores_any_point_from_a_directory() {
    restores_any_point_from_a_directory::<etcd::Etcd>();
}

#[test]
fn zookeeper_restores_any_point_from_a_directory() {
    restores_any_point_from_a_directory::<zookeeper::ZooKeeper>();
}

#[test]
#[ignore = "run by `cargo xtask prove backup`"]
fn etcd_restores_any_point_from_s3() {
    restores_any_point::<etcd::Etcd>(&mut s3::S3Server::start());
}

#[test]
#[ignore = "run by `cargo xtask prove backup`"]
fn zookeeper_restores_any_point_from_s3() {
    restores_any_point::<zookeeper::ZooKeeper>(&mut s3::S3Server::start());
}

fn restores_any_point_from_a_directory<P: Product>() {
    if peer("etcd-3.5.16/etcd").is_none() || !crate::support::zookeeper::peers() {
        return;
    }
    // Where the members' disk is nearly full, the archive would leave it to them.
    let mut archive = Directory(TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap());
    restores_any_point::<P>(&mut archive);
    let mut paths = vec![PathBuf::from(archive.url())];
    while let Some(path) = paths.pop() {
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
        paths.extend(fs::read_dir(&path).into_iter().flatten().map(|entry| entry.unwrap().path()));
    }
}

fn restores_any_point<P: Product>(archive: &mut impl Archive) {
    let (url, owned) = (
        archive.url(),
        archive.environment().iter().map(|(name, value)| (name.to_string(), value.to_string())).collect::<Vec<_>>(),
    );
    let environment: Vec<(&str, &str)> = owned.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let backup = |arguments: &str| quorate(&format!("backup {arguments} {url} --json"), &environment);
    let list = || serde_json::from_slice::<Value>(&backup("list").stdout).unwrap_or_default();
    let mut cluster = P::start(&url, &environment);
    let [load, status] = cluster.load_and_status();
    let status = || String::from_utf8_lossy(&quorate(&status, &[]).stdout).into_owned();
    cluster.put("first", "");
    cluster.delete("first");
    wait("the first base snapshot", || list()["ranges"][0].is_object());

    let (mut rng, mut state, mut recorded) = (RequestRng(0x9e37_79b9_7f4a_7c15), State::new(), Vec::new());
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = StopOnDrop(&is_done);
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                quorate(&load, &[]);
                thread::sleep(Duration::from_millis(100));
            }
        });
        for step in 0..70 {
            match step {
                10 | 20 | 40 | 60 => cluster.restart_leader(),
                30 => archive.set_reachable(false),
                50 => {
                    wait("the verdict to name the outage", || status().contains("backup_behind"));
                    archive.set_reachable(true);
                }
                _ => {}
            }
            let [deleted, key] = [(); 2].map(|()| format!("k{}", rng.below(12)));
            if state.remove(&deleted).is_some() {
                cluster.delete(&deleted);
            }
            let point = cluster.put(&key, &step.to_string());
            state.insert(key, step.to_string());
            recorded.push((point, state.clone()));
        }
    });
    // The uploading member may apply a write later than the one that has acknowledged it.
    let pause = || thread::sleep(Duration::from_millis(1500));
    pause();
    let (time, state_at_time) = (jiff::Timestamp::now(), state.clone());
    pause();
    state.insert("last".to_owned(), String::new());
    recorded.push((cluster.put("last", ""), state));
    let end = |list: Value| list["ranges"].as_array()?.last().map(|range| point(&range["to"][P::POINT_FIELD]));
    wait("the last write to be archived", || end(list()) >= recorded.last().map(|(point, _)| *point));
    wait("a healthy verdict", || status().contains("failure. The newest archived write is") && !status().contains("backup_"));
    assert_eq!(list()["gaps"], Value::Array(Vec::new()));
    wait("a verified hash", || {
        let verified = succeeded(backup("verify"));
        verified["ranges"].as_array().unwrap().iter().any(|range| range["hash_checked"] == true)
    });
    drop(cluster);

    let dir = TempDir::new().unwrap();
    for number in 0..RESTORED_POINTS {
        let (point, expected) = recorded.swap_remove(rng.below(recorded.len() as u64) as usize);
        let file = dir.path().join(number.to_string());
        succeeded(backup(&format!("restore {} {point} --output {}", P::POINT_OPTION, file.display())));
        assert_eq!(P::read_snapshot(&file, number == 0), expected, "at {point}");
    }
    let file = dir.path().join("time");
    succeeded(backup(&format!("restore --to-time {time} --output {}", file.display())));
    assert_eq!(P::read_snapshot(&file, false), state_at_time, "at {time}");
    let outside = backup(&format!("restore --to-time 2020-01-01T00:00:00Z --output {}/outside", dir.path().display()));
    assert!(stderr_text(&outside).contains("outside the archive. The nearest restorable point is"), "{outside:?}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), RESTORED_POINTS + 1, "a failed restore leaves no file");
}

struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn quorate(arguments: &str, environment: Environment<'_>) -> Output {
    Command::new(quorate_binary()).args(arguments.split(' ')).envs(environment.iter().copied()).output().unwrap()
}

fn succeeded(output: Output) -> Value {
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// A revision, or a zxid in hexadecimal.
fn point(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| u64::from_str_radix(&value.as_str().unwrap()[2..], 16).unwrap())
}
