//! After any kind of restore, zxids continue above those of the lost history, and its sessions have
//! expired.

use crate::support::zookeeper::admin::{SUPER, request};
use crate::support::zookeeper::client::{Client, PERSISTENT, create, get};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup, succeeded};
use crate::support::{quorate_binary, wait};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use znodes::{CreateMode, OpResponse};
use zookeeper_wire::client::ReplyBody;

const EPHEMERAL: CreateMode = CreateMode::Ephemeral { sequential: false };
const NO_RATE_LIMIT: &str = "admin.rateLimiterIntervalInMS=0";

fn start(servers: usize, settings: &[&str]) -> Ensemble {
    Ensemble::start_with(&vec![Kind::Quorate; servers], &Setup { settings, ..Setup::default() })
}

/// A client that holds a lock.
pub struct Holder {
    client: Client,
    token: i64,
}

impl Holder {
    /// Waits until `/lock` is free.
    pub fn acquire(server: &Server) -> Holder {
        let mut client = Client::new(server);
        wait("the lock to be free", || client.try_write(create("/lock", 0, EPHEMERAL)) == 0);
        let Some(Ok(ReplyBody::Response(OpResponse::Data { stat, .. }))) =
            client.request(get(2, "/lock"))
        else {
            panic!("the lock exists");
        };
        Holder { client, token: stat.czxid }
    }

    /// Asserts that this holder learns of its expiry, and that the next one gets a higher token.
    #[track_caller]
    pub fn succeed(self, server: &Server) -> Holder {
        assert!(self.client.has_expired(server, self.token), "the session survived the restore");
        let next = Holder::acquire(server);
        assert!(next.token > self.token, "token {:#x} follows {:#x}", next.token, self.token);
        next
    }
}

fn copy(from: &Path, to: &Path) {
    succeeded("cp", &Command::new("cp").arg("-a").args([from, to]).output().expect("run cp"));
}

fn wipe(server: &Server) {
    fs::remove_dir_all(server.dir.join("version-2")).expect("remove the data");
}

/// Returns the path of a snapshot file.
pub fn save(server: &Server) -> PathBuf {
    let file = server.dir.with_extension("snapshot");
    let mut command = Command::new(quorate_binary());
    command
        .args(["zk", "--digest=super:super", "--servers", &server.address(), "snapshot", "save"])
        .arg(&file);
    succeeded("snapshot save", &command.output().expect("run quorate"));
    file
}

pub fn restore_offline(file: &Path, server: &Server) {
    let id = fs::read(server.dir.join("myid")).expect("read myid");
    fs::remove_dir_all(&server.dir).expect("remove dataDir");

    let mut command = Command::new(quorate_binary());
    command.args(["zk", "snapshot", "restore"]).arg(file).arg("--data-dir").arg(&server.dir);
    succeeded("snapshot restore", &command.output().expect("run quorate"));
    fs::write(server.dir.join("myid"), id).expect("write myid");
}

#[test]
fn online_restore_continues_above_a_lost_ensemble() {
    for servers in [1, 3] {
        let mut ensemble = start(servers, &[NO_RATE_LIMIT]);
        let holder = Holder::acquire(&ensemble.servers[0]);
        let snapshot = ensemble.servers[0].snapshot();
        ensemble.servers[0].restore(&snapshot);
        ensemble.wait_serving();
        let holder = holder.succeed(&ensemble.servers[servers - 1]);

        ensemble.kill_all();
        ensemble.servers.iter().for_each(wipe);
        ensemble.respawn_all();
        ensemble.servers[0].restore(&snapshot);
        ensemble.wait_serving();
        holder.succeed(&ensemble.servers[servers - 1]);
    }
}

#[test]
fn online_restore_expires_local_sessions() {
    let ensemble = start(3, &["localSessionsEnabled=true"]);
    let clients: Vec<Client> = ensemble.servers.iter().map(Client::new).collect();
    let leader = &ensemble.servers[ensemble.leader()];
    leader.restore(&leader.snapshot());
    ensemble.wait_serving();
    assert!(
        clients.iter().zip(&ensemble.servers).all(|(client, server)| client.has_expired(server, 0))
    );
}

#[test]
fn repeated_offline_restore_reuses_no_zxid() {
    let mut ensemble = start(3, &[]);
    let mut holder = Holder::acquire(&ensemble.servers[0]);
    let file = save(&ensemble.servers[0]);
    for _ in 0..2 {
        ensemble.kill_all();
        for server in &mut ensemble.servers[..2] {
            restore_offline(&file, server);
            server.spawn();
        }
        ensemble.wait_serving();
        holder = holder.succeed(&ensemble.servers[0]);
    }

    // A server that is restored later joins without an election, and so does an empty one.
    for prepare in [&|server: &Server| restore_offline(&file, server), &wipe as &dyn Fn(&Server)] {
        prepare(&ensemble.servers[2]);
        ensemble.respawn_all();
        let mut resumed = holder.client.resume(&ensemble.servers[2]);
        resumed.write(create("/", 0, CreateMode::Persistent { sequential: true }));
        let Some(Ok(ReplyBody::Response(OpResponse::Data { stat, .. }))) =
            resumed.request(get(2, "/"))
        else {
            panic!("the root exists");
        };
        assert_eq!(stat.pzxid >> 32, holder.token >> 32);
        ensemble.servers[2].kill();
    }
}

#[test]
fn restored_server_starts_with_an_empty_log_directory() {
    let mut standalone = start(1, &[]);
    let server = &mut standalone.servers[0];
    let holder = Holder::acquire(server);
    let file = save(server);
    server.kill();

    let log_dir = server.dir.with_extension("logs");
    server.set_membership(&[format!("dataLogDir={}", log_dir.display())]);
    restore_offline(&file, server);
    server.spawn();
    server.wait_serving();
    holder.succeed(server);

    // From now on, an empty directory means that transactions are missing.
    server.kill();
    fs::remove_dir_all(&log_dir).expect("remove dataLogDir");
    server.spawn();
    wait("the server to exit", || server.has_exited());
}

#[test]
fn directory_copy_on_all_servers_is_a_restore() {
    for servers in [1, 3] {
        let mut ensemble = start(servers, &[]);
        let mut holder = Holder::acquire(&ensemble.servers[0]);
        let backup = ensemble.servers[0].dir.with_extension("backup");
        ensemble.kill_all();
        copy(&ensemble.servers[0].dir.join("version-2"), &backup);

        for _ in 0..2 {
            ensemble.kill_all();
            for server in &ensemble.servers {
                wipe(server);
                copy(&backup, &server.dir.join("version-2"));
            }
            ensemble.respawn_all();
            holder = holder.succeed(&ensemble.servers[0]);
        }
    }
}

#[test]
fn moving_one_server_at_a_time_keeps_the_sessions() {
    let mut ensemble = start(3, &[]);
    let holder = Holder::acquire(&ensemble.servers[0]);
    for index in 0..3 {
        let server = &mut ensemble.servers[index];
        let data = server.dir.join("version-2");
        let moved = server.dir.with_extension("moved");
        server.terminate();
        fs::rename(&data, &moved).expect("move the data");
        copy(&moved, &data);
        ensemble.wait_serving();
        ensemble.respawn_all();
    }

    let is_marked = |server: &Server| {
        fs::read(server.dir.join("version-2/quorate.origin"))
            .is_ok_and(|text| text == b"restored\n")
    };
    wait("the copies to be current", || !ensemble.servers.iter().any(is_marked));
    let leader = ensemble.leader();
    ensemble.servers[leader].restart_as(Kind::Quorate);
    ensemble.wait_serving();
    let mut resumed = holder.client.resume(&ensemble.servers[0]);
    resumed.write(create("/later", 0, PERSISTENT));
    let Some(Ok(ReplyBody::Response(OpResponse::Data { stat, .. }))) =
        resumed.request(get(2, "/later"))
    else {
        panic!("the node exists");
    };
    assert!(stat.czxid >> 32 < 1000, "the epoch jumped: {:#x}", stat.czxid);
}

#[test]
fn forced_membership_change_is_a_restore() {
    let mut ensemble = start(3, &[]);
    let holder = Holder::acquire(&ensemble.servers[0]);
    ensemble.kill_all();

    ensemble.servers.truncate(2);
    let lines: Vec<String> = ensemble.servers.iter().map(|server| server.line.clone()).collect();
    for server in &ensemble.servers {
        fs::remove_file(server.dir.join("version-2/quorate.servers"))
            .expect("remove the membership");
        server.set_membership(&lines);
    }
    ensemble.respawn_all();
    holder.succeed(&ensemble.servers[0]);
}

#[test]
fn partitioned_server_takes_no_snapshot() {
    let ensemble = start(3, &[]);
    ensemble.servers[1..].iter().for_each(Server::pause);
    let reply = request(ensemble.servers[0].admin, "GET /commands/snapshot", SUPER, 0, &[]);
    assert_eq!(reply.header("last_zxid"), None);
    assert!(reply.json()["error"].is_string());
}
