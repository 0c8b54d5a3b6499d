//! `reconfigEnabled=true` as Kubernetes operators use it: one host per server, default ports, and
//! zoo.cfg from a template.

mod addresses;
mod secure_port;

use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{network, quorate_binary, stderr_text, wait};
use std::fs;
use std::process::Command;

const HOSTS: [&str; 3] = ["z1", "z2", "z3"];

fn prepare() -> Ensemble {
    let settings = &["reconfigEnabled=true", "standaloneEnabled=false", "skipACL=yes"];
    Ensemble::prepare(&[Kind::Quorate; 3], &Setup { settings, ..Setup::default() })
}

fn line(id: usize) -> String {
    format!("server.{id}=z{id}:2888:3888:participant;0.0.0.0:2181")
}

fn start_from_template(server: &mut Server, lines: &[String]) {
    server.regenerate_config();
    server.set_membership(lines);
    server.spawn();
}

/// Repeats a client command until it succeeds, and returns its output. A reconfig may disconnect
/// its client.
fn zk(server: &Server, line: &str) -> String {
    let mut stdout = String::new();
    wait(line, || {
        let output = Command::new(quorate_binary())
            .args(["zk", "--timeout=20", "--servers", &server.address()])
            .args(line.split(' '))
            .output()
            .expect("run quorate");
        print!("{}", stderr_text(&output));
        stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        output.status.success()
    });
    stdout
}

/// Waits until these servers use exactly this membership, and show it in `/zookeeper/config`.
fn wait_for_members(ensemble: &Ensemble, ids: &[usize]) {
    let lines: Vec<String> = ids.iter().map(|&id| line(id)).collect();
    let matches = |text: String| text.lines().filter(|line| line.starts_with("server.")).eq(&lines);
    for server in ids.iter().map(|id| &ensemble.servers[id - 1]) {
        server.wait_serving();
        wait(&format!("{} to use {lines:?}", server.name), || {
            server.four_letter_word("conf").is_some_and(matches)
        });
        wait(&format!("{} to show {lines:?}", server.name), || matches(zk(server, "config")));
    }
}

fn run(command: &mut Command) {
    assert!(command.status().expect("run command").success(), "{command:?}");
}

#[test]
fn server_restarts_before_it_has_learned_that_it_was_added() {
    network::run(&HOSTS, || {
        let mut ensemble = prepare();
        let lines = [1, 2, 3].map(line);
        ensemble.servers[..2]
            .iter_mut()
            .for_each(|server| start_from_template(server, &lines[..2]));
        wait_for_members(&ensemble, &[1, 2]);
        start_from_template(&mut ensemble.servers[2], &lines);
        ensemble.servers[2].wait_serving();

        ensemble.servers[2].kill();
        zk(&ensemble.servers[0], &format!("reconfig --add {}", line(3)));
        ensemble.kill_all();
        ensemble.respawn_all();
        wait_for_members(&ensemble, &[1, 2, 3]);
    });
}

#[test]
fn an_ensemble_grows_on_one_client_port_and_restarts_from_outdated_templates() {
    network::run(&HOSTS, || {
        let mut ensemble = prepare();
        let lines = [1, 2, 3].map(line);
        start_from_template(&mut ensemble.servers[0], &lines[..1]);
        zk(&ensemble.servers[0], "set / kept");

        // Server 2 restarts before it is a member, so the stored membership has no line for it.
        for _ in 0..2 {
            ensemble.servers[1].kill();
            start_from_template(&mut ensemble.servers[1], &lines[..2]);
            ensemble.servers[1].wait_serving();
        }
        zk(&ensemble.servers[0], "reconfig --add server.2=z2:2888:3888;2181");

        // Server 3 is registered as an observer first, and promoted once it serves.
        let observer = "server.3=z3:2888:3888:observer;2181";
        zk(&ensemble.servers[0], &format!("reconfig --add {observer}"));
        start_from_template(&mut ensemble.servers[2], &[line(1), line(2), observer.to_owned()]);
        ensemble.servers[2].wait_serving();
        zk(&ensemble.servers[0], "reconfig --remove 3");
        zk(&ensemble.servers[0], &format!("reconfig --add {}", line(3)));
        wait_for_members(&ensemble, &[1, 2, 3]);

        // According to its template, server 1 alone would be a quorum.
        ensemble.kill_all();
        for (index, server) in ensemble.servers.iter_mut().enumerate() {
            start_from_template(server, &lines[..=index]);
        }
        wait_for_members(&ensemble, &[1, 2, 3]);
        assert_eq!(zk(&ensemble.servers[2], "get /").trim(), "kept");
    });
}

#[test]
fn wildcard_in_own_server_line_does_not_replace_address() {
    network::run(&HOSTS, || {
        let mut ensemble = prepare();
        for server in &mut ensemble.servers {
            let lines = [1, 2, 3].map(|id| line(id).replace(&server.name, "0.0.0.0"));
            start_from_template(server, &lines);
        }
        wait_for_members(&ensemble, &[1, 2, 3]);
        zk(&ensemble.servers[0], "reconfig --add server.2=0.0.0.0:2888:3888;2181");
        ensemble.kill_all();
        ensemble.respawn_all();
        wait_for_members(&ensemble, &[1, 2, 3]);
        for server in &ensemble.servers {
            run(network::command(&server.name, "bash")
                .args(["-c", "exec 3<>/dev/tcp/127.0.0.1/3888"]));
        }
        let leader = ensemble.leader();
        ensemble.servers[leader].kill();
        zk(&ensemble.servers[(leader + 1) % 3], "set / written");
    });
}

#[test]
fn a_reconfig_survives_a_restart_with_a_read_only_zoo_cfg() {
    network::run(&HOSTS, || {
        let mut ensemble = prepare();
        for server in &ensemble.servers {
            run(Command::new("mount")
                .args(["--no-mtab", "--bind", "--read-only"])
                .args([&server.config; 2]));
        }
        ensemble.respawn_all();
        zk(&ensemble.servers[0], "reconfig --remove 2,3");
        wait_for_members(&ensemble, &[1]);
        ensemble.kill_all();
        ensemble.servers[0].spawn();
        wait_for_members(&ensemble, &[1]);
        run(Command::new("umount")
            .arg("--no-mtab")
            .args(ensemble.servers.iter().map(|server| &server.config)));
    });
}

#[test]
fn a_reconfig_takes_effect_after_the_data_directories_were_restored() {
    network::run(&HOSTS, || {
        let mut ensemble = prepare();
        ensemble.respawn_all();
        ensemble.kill_all();
        let backup = ensemble.servers[0].dir.with_file_name("backup");
        run(Command::new("cp")
            .arg("-a")
            .arg(ensemble.servers[0].dir.join("version-2"))
            .arg(&backup));
        for _ in 0..2 {
            ensemble.kill_all();
            ensemble.respawn_all();
        }
        zk(&ensemble.servers[0], "reconfig --remove 3");
        wait_for_members(&ensemble, &[1, 2]);

        ensemble.kill_all();
        for server in &mut ensemble.servers[..2] {
            fs::remove_dir_all(server.dir.join("version-2")).expect("a data directory");
            run(Command::new("cp").arg("-a").arg(&backup).arg(server.dir.join("version-2")));
            server.spawn();
        }
        wait_for_members(&ensemble, &[1, 2]);
        zk(&ensemble.servers[0], "reconfig --remove 2");
        wait_for_members(&ensemble, &[1]);
        ensemble.servers[1].kill();
        zk(&ensemble.servers[0], "set / written");
    });
}
