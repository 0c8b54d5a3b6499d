//! A server whose disk was wiped or put back to a copy does not decide an election, and locks no
//! healthy server out.

use super::after_restore::Holder;
use super::diagnosis::{has_problem, wait_for_verdict};
use super::membership::{assert_single_ensemble, rolling_restart, server_lines, start_subset, zk};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{copy_dir, wait};
use consensus::{NodeId, PeerRecords};
use std::fs;
use std::process::Command;

const KINDS: [Kind; 3] = [Kind::Quorate; 3];
const ALL: [usize; 3] = [1, 2, 3];

#[test]
fn wiped_or_reverted_server_waits_for_the_only_copy_of_a_write() {
    for lose_data in [wipe, revert] {
        let mut ensemble = lose_one_of_two_copies(lose_data);

        ensemble.servers[2].spawn();
        ensemble.wait_serving();
        assert_has_node(&ensemble, "/acknowledged", &ALL);
        assert!(
            last_zxid(&ensemble.servers[2]) >> 32 < 1000,
            "the loss of a minority counted as a restore"
        );
    }
}

#[test]
fn printed_command_accepts_the_loss_and_the_last_copy_is_kept() {
    let mut ensemble = lose_one_of_two_copies(wipe);

    run_printed_command(&ensemble, "member_forgot");
    ensemble.servers[..2].iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/later", &[1, 2]);
    assert!(
        last_zxid(&ensemble.servers[0]) >> 32 > 1000,
        "the lost epochs are unknown, so the new one comes from the clock"
    );

    ensemble.servers[2].spawn();
    wait_for_verdict(&ensemble.hosts(), |code, verdict| {
        code == 2 && has_problem(verdict, "history_diverged")
    });
    assert_eq!(ensemble.servers[2].mode(), None);
    assert!(
        ensemble.servers[2].has_logged("/acknowledged")
            && !ensemble.servers[2].has_logged("/later")
    );

    fs::write(ensemble.servers[2].dir.join("quorate.accept-loss"), "").expect("create the marker");
    ensemble.wait_serving();
    assert_has_node(&ensemble, "/later", &ALL);
    assert!(zk(&ensemble, 3, &["get", "/acknowledged"]).is_err());
}

#[test]
fn divergence_outlasts_a_restart_but_not_a_restore() {
    let mut ensemble = lose_one_of_two_copies(wipe);
    run_printed_command(&ensemble, "member_forgot");
    ensemble.servers[..2].iter().for_each(Server::wait_serving);
    ensemble.servers[2].spawn();
    wait_for_verdict(&ensemble.hosts(), |_, verdict| has_problem(verdict, "history_diverged"));

    ensemble.servers.iter_mut().for_each(Server::terminate);
    ensemble.servers[2].spawn();
    wait_for_verdict(&ensemble.hosts(), |_, verdict| has_problem(verdict, "history_diverged"));

    ensemble.servers[2].terminate();
    let copy = ensemble.servers[2].dir.join("copy");
    copy_dir(&ensemble.servers[2].dir.join("version-2"), &copy);
    ensemble.servers.iter().for_each(|server| copy_dir(&copy, &server.dir.join("version-2")));
    ensemble.respawn_all();
    assert_has_node(&ensemble, "/acknowledged", &ALL);
}

#[test]
fn verdict_names_the_former_members_that_a_wiped_server_awaits() {
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 5]);
    create_and_record(&ensemble, "/kept", 1, 3);
    ensemble.servers[3..].iter_mut().for_each(Server::terminate);
    rolling_restart(&mut ensemble, &[1, 2], &ALL, &ALL);

    wipe(&mut ensemble.servers[2]);
    ensemble.servers[2].set_membership(&server_lines(&ensemble, &ALL));
    ensemble.servers[2].spawn();
    wait_for_verdict(&ensemble.hosts(), |_, verdict| {
        verdict.to_string().contains("waits for former member 4 and former member 5")
    });

    run_printed_command(&ensemble, "member_forgot");
    assert_has_node(&ensemble, "/kept", &ALL);
}

#[test]
fn printed_command_ends_the_wait_without_autocreate() {
    let mut ensemble = lose_one_of_two_copies(|server| {
        wipe(server);
        let config = fs::read_to_string(&server.config).expect("read zoo.cfg");
        fs::write(&server.config, config + "db.autocreate=false\n").expect("write zoo.cfg");
    });

    run_printed_command(&ensemble, "member_forgot");
    ensemble.servers[..2].iter().for_each(Server::wait_serving);
    ensemble.servers[1].restart_as(Kind::Quorate);
    assert_has_node(&ensemble, "/seen", &[1, 2]);
}

#[test]
fn unused_marker_does_not_affect_a_later_start() {
    let mut ensemble = Ensemble::start(&KINDS);
    let markers: Vec<_> =
        ensemble.servers.iter().map(|server| server.dir.join("quorate.accept-loss")).collect();
    markers.iter().for_each(|marker| fs::write(marker, "").expect("create the marker"));
    wait("the markers to be removed", || !markers.iter().any(|marker| marker.exists()));

    ensemble.kill_all();
    ensemble.respawn_all();
    assert!(
        last_zxid(&ensemble.servers[ensemble.leader()]) >> 32 < 1000,
        "the start counted as a restore"
    );
}

#[test]
fn survivor_of_a_quorum_that_has_forgotten_continues_as_restored() {
    for lose_data in [wipe, revert] {
        let mut ensemble = start_led_by_last(&KINDS);
        save_copy(&mut ensemble.servers[1]);
        let holder = Holder::acquire(&ensemble.servers[2]);
        create_and_record(&ensemble, "/seen", 1, 2);
        create_and_record(&ensemble, "/also", 1, 3);
        ensemble.servers[0].terminate();
        zk(&ensemble, 3, &["create", "/lost", "data"]).expect("create a node");

        wipe(&mut ensemble.servers[2]);
        lose_data(&mut ensemble.servers[1]);
        ensemble.servers[..2].iter_mut().for_each(Server::spawn);
        wait_for_verdict(&ensemble.hosts(), |code, verdict| {
            code == 2 && has_problem(verdict, "member_forgot")
        });
        ensemble.respawn_all();

        assert!(
            last_zxid(&ensemble.servers[0]) >> 32 > 1000,
            "the lost epochs are unknown, so the new one comes from the clock"
        );
        wait("the lock to be free", || zk(&ensemble, 1, &["get", "/lock"]).is_err());
        holder.succeed(&ensemble.servers[0]);
    }
}

#[test]
fn majority_bootstraps_and_a_late_founder_votes() {
    let mut ensemble = Ensemble::prepare(&KINDS, &Setup::default());
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    ensemble.servers[..2].iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/first", &[1, 2]);

    ensemble.servers[0].kill();
    ensemble.servers[2].spawn();
    ensemble.servers[1..].iter().for_each(Server::wait_serving);
    assert_has_node(&ensemble, "/first", &[2, 3]);
}

#[test]
fn restart_or_wipe_before_the_bootstrap_is_no_loss() {
    for stop in [Server::kill, wipe] {
        let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 5], &Setup::default());
        ensemble.servers[..2].iter_mut().for_each(Server::spawn);
        wait("the first contact", || recorded_zxid(&ensemble.servers[0], 2).is_some());

        stop(&mut ensemble.servers[1]);
        ensemble.servers[1..3].iter_mut().for_each(Server::spawn);
        ensemble.servers[..3].iter().for_each(Server::wait_serving);
    }
}

#[test]
fn wiped_or_reverted_server_catches_up_from_a_live_leader() {
    catch_up_from(Kind::Quorate);
}

pub fn catch_up_from(leader: Kind) {
    let mut ensemble = start_led_by_last(&[Kind::Quorate, Kind::Quorate, leader]);
    save_copy(&mut ensemble.servers[1]);

    for (node, lose_data) in [("/reverted", revert as fn(&mut Server)), ("/wiped", wipe)] {
        create_and_record(&ensemble, node, 1, 2);
        lose_data(&mut ensemble.servers[1]);
        ensemble.servers[1].spawn();
        ensemble.wait_serving();
        assert_has_node(&ensemble, node, &ALL);
    }

    // Its vote counts again.
    ensemble.servers[2].kill();
    wait("a write without the leader", || zk(&ensemble, 2, &["set", "/wiped", "later"]).is_ok());
}

#[test]
fn two_wiped_servers_recover_from_a_running_survivor() {
    let mut ensemble = Ensemble::start(&KINDS);
    create_and_record(&ensemble, "/kept", 1, 2);
    create_and_record(&ensemble, "/also", 1, 3);
    ensemble.servers[1..].iter_mut().for_each(wipe);

    ensemble.servers[1].spawn();
    wait_for_verdict(&ensemble.hosts(), |code, verdict| {
        code == 2 && has_problem(verdict, "member_forgot")
    });
    ensemble.respawn_all();
    assert_has_node(&ensemble, "/also", &ALL);
}

#[test]
fn all_servers_return_to_copies_from_different_times() {
    let mut ensemble = Ensemble::start(&KINDS);
    for (index, node) in ["/first", "/second", "/third"].into_iter().enumerate() {
        create_and_record(&ensemble, node, index + 1, (index + 2) % 3 + 1);
        save_copy(&mut ensemble.servers[index]);
        ensemble.wait_serving();
    }
    assert_single_ensemble(&ensemble, "/lost", &ALL);

    ensemble.kill_all();
    ensemble.servers.iter_mut().for_each(revert);
    // The last copy starts first, so that no quorum forms without its records.
    ensemble.servers[2].spawn();
    wait("the last copy to start", || ensemble.servers[2].four_letter_word("srvr").is_some());
    ensemble.respawn_all();
    assert_has_node(&ensemble, "/third", &ALL);
    assert_single_ensemble(&ensemble, "/lost", &ALL);
}

#[test]
fn empty_server_takes_the_id_of_a_removed_one_at_a_new_address() {
    let mut ensemble = start_subset(&[1, 2, 3, 4], &[Kind::Quorate; 5]);
    create_and_record(&ensemble, "/before", 1, 4);
    rolling_restart(&mut ensemble, &ALL, &ALL, &ALL);
    wipe(&mut ensemble.servers[3]);

    ensemble.servers[3].line = ensemble.servers[4].line.replace("server.5=", "server.4=");
    ensemble.servers[3].set_membership(&server_lines(&ensemble, &[1, 2, 3, 4]));
    ensemble.servers[3].spawn();
    rolling_restart(&mut ensemble, &ALL, &[1, 2, 3, 4], &[1, 2, 3, 4]);
    assert_has_node(&ensemble, "/before", &[1, 2, 3, 4]);
}

/// Only 2 and 3 have `/acknowledged`. Then 2 loses it, and returns together with 1 while 3 is down.
fn lose_one_of_two_copies(lose_data: fn(&mut Server)) -> Ensemble {
    let mut ensemble = start_led_by_last(&KINDS);
    save_copy(&mut ensemble.servers[1]);
    create_and_record(&ensemble, "/seen", 1, 2);
    ensemble.servers[0].terminate();
    create_and_record(&ensemble, "/acknowledged", 3, 3);

    ensemble.servers[2].kill();
    lose_data(&mut ensemble.servers[1]);
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    wait_for_verdict(&ensemble.hosts(), |code, verdict| {
        code == 2 && has_problem(verdict, "member_forgot")
    });
    assert!(ensemble.servers[..2].iter().all(|server| server.mode().is_none()));
    ensemble
}

pub fn start_led_by_last(kinds: &[Kind]) -> Ensemble {
    let mut ensemble = Ensemble::prepare(kinds, &Setup::default());
    ensemble.servers[1..].iter_mut().for_each(Server::spawn);
    assert_eq!(ensemble.leader(), 2);
    ensemble.respawn_all();
    ensemble
}

/// Creates `node`, and waits until the server `witness` has stored that the server `subject` has
/// it.
pub fn create_and_record(ensemble: &Ensemble, node: &str, witness: usize, subject: usize) {
    zk(ensemble, subject, &["create", node, "data"]).expect("create a node");
    let zxid = last_zxid(&ensemble.servers[subject - 1]);
    wait("the record", || recorded_zxid(&ensemble.servers[witness - 1], subject) >= Some(zxid));
}

fn last_zxid(server: &Server) -> u64 {
    let status = server.four_letter_word("srvr").expect("server responds");
    status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("Zxid: 0x")?, 16).ok())
        .expect("a zxid")
}

fn recorded_zxid(witness: &Server, subject: usize) -> Option<u64> {
    let text = fs::read_to_string(witness.dir.join("version-2/quorate.peers")).ok()?;
    Some(
        PeerRecords::parse(text.split_whitespace().next()?)?
            .get(NodeId(subject as u64))?
            .position
            .zxid(),
    )
}

fn save_copy(server: &mut Server) {
    server.terminate();
    copy_dir(&server.dir.join("version-2"), &server.dir.join("copy"));
    server.spawn();
    server.wait_serving();
}

fn revert(server: &mut Server) {
    server.kill();
    copy_dir(&server.dir.join("copy"), &server.dir.join("version-2"));
}

pub fn wipe(server: &mut Server) {
    server.kill();
    fs::remove_dir_all(server.dir.join("version-2")).expect("remove the data");
}

fn run_printed_command(ensemble: &Ensemble, kind: &str) {
    let mut command = None;
    wait_for_verdict(&ensemble.hosts(), |_, verdict| {
        let problem = verdict["problems"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|problem| problem["kind"] == kind);
        command =
            problem.and_then(|problem| Some(problem.to_string().split('`').nth(1)?.to_owned()));
        command.is_some()
    });
    assert!(
        Command::new("sh").arg("-c").args(command).status().expect("run the command").success()
    );
}

pub fn assert_has_node(ensemble: &Ensemble, node: &str, ids: &[usize]) {
    for &id in ids {
        wait(&format!("{node} on server {id}"), || zk(ensemble, id, &["get", node]).is_ok());
    }
}
