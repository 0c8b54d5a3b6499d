//! A mixed cluster of Go etcd and Quorate members, started with the same flags.

use crate::support::compare::etcdctl;
use crate::support::{Cluster, Kind, peer, wait};
use std::path::Path;

struct MixedCluster {
    cluster: Cluster,
    etcdctl: std::path::PathBuf,
    written: u32,
}

impl MixedCluster {
    /// Writes through each running member and reads it back through the next.
    fn write_through_each(&mut self) {
        let running: Vec<String> = self
            .cluster
            .members
            .iter()
            .filter(|member| member.is_running())
            .map(|member| member.client.clone())
            .collect();
        for (i, endpoint) in running.iter().enumerate() {
            self.written += 1;
            let key = format!("key-{}", self.written % 7);
            let value = format!("value-{}", self.written);
            let put = etcdctl(&self.etcdctl, endpoint, &["put", &key, &value], "");
            assert_eq!(put.stdout, "OK\n", "through {endpoint}: {put}");
            let got = etcdctl(
                &self.etcdctl,
                &running[(i + 1) % running.len()],
                &["get", &key, "--print-value-only"],
                "",
            );
            assert_eq!(got.stdout.trim_end(), value, "written through {endpoint}: {got}");
            let swap = format!(
                "value(\"{key}\") = \"{value}\"\n\ndel {key}\nput {key}/swapped {value}\n\n\n"
            );
            let swapped = etcdctl(&self.etcdctl, endpoint, &["txn"], &swap);
            assert!(swapped.stdout.starts_with("SUCCESS"), "{swapped}");
        }
    }

    fn move_leader(&mut self, target: usize) {
        let leader = self.cluster.leader();
        if leader != target {
            let id = format!(
                "{:x}",
                self.cluster.members[target].status().expect("member reports status").id
            );
            let moved = etcdctl(
                &self.etcdctl,
                &self.cluster.members[leader].client,
                &["move-leader", &id],
                "",
            );
            assert_eq!(moved.code, Some(0), "{moved}");
        }
        assert_eq!(self.cluster.leader(), target);
    }

    /// Waits until serializable reads return the same keys, values and revisions on every running
    /// member.
    fn assert_agreement(&self) {
        let local_state = |endpoint: &str| {
            let got = etcdctl(
                &self.etcdctl,
                endpoint,
                &["get", "", "--prefix", "--consistency=s", "-w", "json"],
                "",
            );
            let response: serde_json::Value =
                serde_json::from_str(&got.stdout).unwrap_or_else(|_| panic!("{endpoint}: {got}"));
            (
                response["header"]["revision"].clone(),
                response["kvs"].clone(),
                response["count"].clone(),
            )
        };
        let running: Vec<&crate::support::Member> =
            self.cluster.members.iter().filter(|member| member.is_running()).collect();
        wait("all members to agree", || {
            let first = local_state(&running[0].client);
            running.iter().all(|member| local_state(&member.client) == first)
        });
    }
}

/// A Go leader keeps the match index of the member, and sends an idle one no entries.
#[test]
fn reverted_member_catches_up_under_a_go_leader() {
    let Some(mut mixed) = revert_last_member(&[Kind::Go, Kind::Go, Kind::Quorate]) else { return };
    mixed.cluster.members[0].kill();
    mixed.cluster.leader();
    mixed.write_through_each();
}

/// That leader neither confirms a read index nor campaigns, so its heartbeats are its only
/// response.
#[test]
fn reverted_member_recovers_beside_a_sole_go_leader() {
    let Some(mut mixed) = revert_last_member(&[Kind::Go, Kind::Quorate]) else { return };
    mixed.cluster.wait_healthy();
    mixed.write_through_each();
}

/// Puts the last member back to a copy while the first one leads, and waits until it votes again.
fn revert_last_member(kinds: &[Kind]) -> Option<MixedCluster> {
    peer("etcd-3.5.16/etcd")?;
    let etcdctl = peer("etcdctl-3.5.16/etcdctl")?;
    let mut mixed = MixedCluster { cluster: Cluster::start(kinds), etcdctl, written: 0 };
    let last = kinds.len() - 1;
    let dir = mixed.cluster.members[last].data_dir();
    let copy = dir.with_extension("copy");

    mixed.cluster.members[last].kill();
    assert!(
        std::process::Command::new("cp").arg("-a").args([&dir, &copy]).status().unwrap().success()
    );
    mixed.cluster.members[last].spawn();
    mixed.cluster.wait_healthy();
    mixed.move_leader(0);
    mixed.write_through_each();

    mixed.cluster.members[last].kill();
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(&copy, &dir).unwrap();
    mixed.cluster.members[last].spawn();
    wait("the member to catch up and vote again", || {
        std::fs::read_to_string(dir.join("member/journal"))
            .is_ok_and(|journal| journal.contains("voting_resumed"))
    });
    mixed.assert_agreement();
    Some(mixed)
}

#[test]
fn mixed_cluster_works_under_either_leader() {
    let (Some(_), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl"))
    else {
        return;
    };
    let cluster = Cluster::start(&[Kind::Go, Kind::Quorate, Kind::Quorate]);
    let mut mixed = MixedCluster { cluster, etcdctl, written: 0 };
    mixed.write_through_each();
    for leader in [1, 0, 2] {
        mixed.move_leader(leader);
        mixed.write_through_each();
        mixed.assert_agreement();
        // Go etcd proposes even this read through the log, whichever implementation leads.
        let users = crate::support::compare::etcdctl(
            &mixed.etcdctl,
            &mixed.cluster.members[0].client,
            &["user", "list"],
            "",
        );
        assert_eq!((users.code, users.stdout.as_str()), (Some(0), ""), "{users}");
    }

    // Kill a leader of each kind. The survivors keep serving, and the restarted member catches up.
    for victim in [0, 1] {
        mixed.move_leader(victim);
        mixed.cluster.members[victim].kill();
        wait("a survivor to accept a write", || put(&mixed.etcdctl, &mixed.cluster, victim));
        mixed.write_through_each();
        mixed.cluster.members[victim].spawn();
        mixed.cluster.wait_healthy();
        mixed.write_through_each();
        mixed.assert_agreement();
    }

    // Restart the whole cluster.
    mixed.cluster.kill_all();
    mixed.cluster.respawn_all();
    mixed.write_through_each();
    mixed.assert_agreement();

    // Both implementations return the same member list.
    let lists: Vec<String> = mixed
        .cluster
        .members
        .iter()
        .map(|member| {
            crate::support::compare::etcdctl(
                &mixed.etcdctl,
                &member.client,
                &["member", "list"],
                "",
            )
            .stdout
        })
        .collect();
    assert!(lists.iter().all(|list| *list == lists[0] && list.lines().count() == 3), "{lists:#?}");
}

fn put(program: &Path, cluster: &Cluster, victim: usize) -> bool {
    let survivor = &cluster.members[(victim + 1) % 3].client;
    etcdctl(program, survivor, &["--command-timeout=3s", "put", "after the crash", "x"], "").code
        == Some(0)
}
