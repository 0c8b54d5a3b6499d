//! Go members count as having the default leader priority.

use crate::etcd::priority::restart_with_priority;
use crate::support::{Cluster, Kind, peer, quorate_binary, wait};
use std::process::Command;

#[test]
fn member_of_low_priority_transfers_leadership_to_go() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let mut cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Go]);
    restart_with_priority(&mut cluster.members[0], "0");
    wait("the Quorate member to lead and start a transfer", || {
        let leader = cluster.leader();
        let has_transferred =
            cluster.members[0].log_contains(&["leader priority of 50 is higher than 0"]);
        if leader != 0 && !has_transferred {
            let id =
                format!("{:x}", cluster.members[0].status().expect("member reports status").id);
            let arguments = ["move-leader", &id, "--endpoints", &cluster.members[leader].client];
            Command::new(quorate_binary()).args(arguments).output().expect("run quorate");
        }
        has_transferred
    });
    wait("a Go member to lead", || cluster.leader() != 0);
    cluster.wait_healthy();
}
