//! A process at a server's address is only an unreachable peer, unless it is that server of the
//! same ensemble.

use super::membership::{assert_single_ensemble, server_lines, zk};
use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use std::fs;

const KINDS: [Kind; 3] = [Kind::Quorate; 3];
const ALL: [usize; 3] = [1, 2, 3];

#[test]
fn server_of_another_ensemble_does_not_replace_a_peer() {
    reuse_address(&[]);
}

#[test]
fn server_of_another_ensemble_with_a_valid_certificate_does_not_replace_a_peer() {
    let pki = Pki::new("ca", ECDSA);
    pki.issue("member", "member", MEMBER, "90");
    reuse_address(&[
        "sslQuorum=true",
        "ssl.quorum.keyStore.type=PEM",
        "ssl.quorum.trustStore.type=PEM",
        &format!("ssl.quorum.keyStore.location={}", pki.path("member.crt").display()),
        &format!("quorate.ssl.quorum.key.file={}", pki.path("member.key").display()),
        &format!("ssl.quorum.trustStore.location={}", pki.path("ca.crt").display()),
    ]);
}

/// Server 1 has the same peer ports in two ensembles. Its id is the lowest, so the others keep
/// their connections to it.
fn reuse_address(extra_settings: &[&str]) {
    let settings = [&["reconfigEnabled=true", "skipACL=yes"], extra_settings].concat();
    let setup = Setup { settings: &settings, ..Setup::default() };
    let mut own = Ensemble::prepare(&KINDS, &setup);
    let mut other = Ensemble::prepare(&KINDS, &setup);
    other.servers[0].line.clone_from(&own.servers[0].line);
    for ensemble in [&mut own, &mut other] {
        for server in &mut ensemble.servers {
            server.line = format!("{};{}", server.line, server.address());
        }
        configure(ensemble, &ALL);
    }

    other.respawn_all();
    wait("a later membership", || {
        zk(&other, 2, &["reconfig", "--add", &other.servers[1].line]).is_ok()
    });
    assert_serves(&other, "/other", &ALL);
    other.kill_all();
    own.respawn_all();
    assert_serves(&own, "/own", &ALL);
    let before = membership(&own.servers[2]);

    own.servers[0].kill();
    own.servers[2].kill();
    other.respawn_all();
    own.servers[2].spawn();
    wait_for_rejection(&own.servers[2]);
    assert_serves(&own, "/during", &[2, 3]);
    assert_data(&other, &ALL, "/other", "/own");

    other.kill_all();
    own.respawn_all();
    assert_serves(&own, "/after", &ALL);
    assert_data(&own, &ALL, "/own", "/other");
    for server in &own.servers {
        assert_eq!(membership(server), before, "{}", server.name);
    }
}

#[test]
fn ensemble_keeps_its_identity_when_all_hosts_are_renamed() {
    let mut ensemble = Ensemble::start(&KINDS);
    assert_serves(&ensemble, "/before", &ALL);
    for server in &mut ensemble.servers {
        server.line = server.line.replace("=127.0.0.1:", "=localhost:");
        assert!(server.line.contains("localhost"), "{}", server.line);
    }
    configure(&ensemble, &ALL);
    ensemble.servers[0].restart_as(Kind::Quorate);
    assert_serves(&ensemble, "/canary", &ALL);

    // The others are a quorum without the server that was renamed first.
    ensemble.kill_all();
    ensemble.servers[1..].iter_mut().for_each(Server::spawn);
    assert_serves(&ensemble, "/during", &[2, 3]);
    ensemble.servers[0].spawn();
    assert_serves(&ensemble, "/after", &ALL);
}

#[test]
fn servers_with_swapped_addresses_are_not_mistaken_for_each_other() {
    let mut ensemble = Ensemble::start(&KINDS);
    assert_serves(&ensemble, "/before", &ALL);
    ensemble.kill_all();

    // Server 3 keeps the former addresses.
    let lines = server_lines(&ensemble, &ALL);
    ensemble.servers[0].line = lines[1].replace("server.2=", "server.1=");
    ensemble.servers[1].line = lines[0].replace("server.1=", "server.2=");
    configure(&ensemble, &[1, 2]);
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    assert_serves(&ensemble, "/swapped", &[1, 2]);
    ensemble.servers[2].spawn();
    wait("server 3 to name the server that it reached", || {
        ensemble.servers[2].log().contains("it is member")
    });
    assert_serves(&ensemble, "/during", &[1, 2]);

    ensemble.servers[2].kill();
    configure(&ensemble, &[3]);
    ensemble.respawn_all();
    assert_serves(&ensemble, "/after", &ALL);
    zk(&ensemble, 3, &["get", "/before"]).expect("node survives the swap");
}

#[test]
fn survivor_keeps_its_data_when_an_empty_majority_forms_a_new_ensemble() {
    let mut ensemble = Ensemble::start(&KINDS);
    assert_serves(&ensemble, "/former", &ALL);
    wait("the survivor to log the node", || ensemble.servers[2].has_logged("/former"));
    ensemble.kill_all();
    ensemble.servers[..2].iter_mut().for_each(restart_empty);
    assert_serves(&ensemble, "/latter", &[1, 2]);

    let survivor = &mut ensemble.servers[2];
    survivor.spawn();
    wait_for_rejection(survivor);
    assert_serves(&ensemble, "/during", &[1, 2]);

    let survivor = &mut ensemble.servers[2];
    assert_eq!(survivor.mode(), None);
    assert!(survivor.has_logged("/former") && !survivor.has_logged("/latter"));

    restart_empty(survivor);
    assert_serves(&ensemble, "/after", &ALL);
    assert_data(&ensemble, &ALL, "/latter", "/former");
}

/// Writes the current server lines into the zoo.cfg of the servers in `ids`.
fn configure(ensemble: &Ensemble, ids: &[usize]) {
    ids.iter()
        .for_each(|id| ensemble.servers[id - 1].set_membership(&server_lines(ensemble, &ALL)));
}

fn restart_empty(server: &mut Server) {
    server.kill();
    fs::remove_dir_all(server.dir.join("version-2")).expect("remove the data");
    server.spawn();
}

fn membership(server: &Server) -> Vec<String> {
    let text = server.four_letter_word("conf").expect("server responds");
    text.lines().filter(|line| line.starts_with("server.")).map(str::to_owned).collect()
}

fn wait_for_rejection(server: &Server) {
    wait("the other ensemble's server to be rejected", || {
        server.log().contains("its data belongs to another cluster")
    });
}

fn assert_serves(ensemble: &Ensemble, node: &str, ids: &[usize]) {
    ids.iter().for_each(|id| ensemble.servers[id - 1].wait_serving());
    assert_single_ensemble(ensemble, node, ids);
}

fn assert_data(ensemble: &Ensemble, ids: &[usize], present: &str, absent: &str) {
    for &id in ids {
        let children = zk(ensemble, id, &["ls", "/"]).expect("list the root");
        assert!(
            children.contains(&present[1..]) && !children.contains(&absent[1..]),
            "server {id}: {children}"
        );
    }
}
