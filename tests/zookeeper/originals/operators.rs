//! Re-enacts what each operator does to ZooKeeper: install, restart, scale 1 → 3 → 5 → 3, and
//! replace a lost volume.
//!
//! Each has a shell file in `operators/` with the settings, start command, probes and hooks that
//! its sources use. Where an operator links a client library, `quorate zk` stands in for it.
//! docs/zookeeper/setup.md lists the versions.

mod pods;
mod writer;

use pods::Pods;

#[test]
fn pravega_lifecycle_keeps_acknowledged_writes() {
    pods::run("pravega", 2181, |pods| {
        lifecycle(pods, roll_stateful_set, |pods, from, to| {
            pods.replicas = to;
            pods.retry(1, "record_size");
            (from + 1..=to).for_each(|id| pods.create(&[id]));
            (to + 1..=from).rev().for_each(|id| pods.delete(id));
        });
    });
}

#[test]
fn strimzi_lifecycle_keeps_acknowledged_writes() {
    pods::run("strimzi", 12181, |pods| {
        lifecycle(pods, roll_leader_last, |pods, from, to| {
            // A new pod lists the final number of servers, although they join one at a time.
            pods.replicas = to;
            for id in from + 1..=to {
                pods.create(&[id]);
                pods.retry(1, &format!("reconcile_members {id}"));
            }
            for id in (to + 1..=from).rev() {
                pods.retry(1, &format!("reconcile_members {}", id - 1));
                pods.delete(id);
            }
        });
    });
}

/// Unlike in the lifecycle, the first leader knows itself only by a wildcard address.
#[test]
fn strimzi_installs_three_servers_at_once() {
    pods::run("strimzi", 12181, |pods| {
        pods.replicas = 3;
        pods.create(&[1, 2, 3]);
        pods.retry(1, "initialize; reconcile_members 3");
        pods.verify("installation");
    });
}

#[test]
fn bitnami_lifecycle_keeps_acknowledged_writes() {
    pods::run("bitnami", 2181, |pods| {
        lifecycle(pods, roll_stateful_set, |pods, from, to| {
            pods.replicas = to;
            // podManagementPolicy: Parallel.
            pods.create(&(from + 1..=to).collect::<Vec<_>>());
            finish_chart_upgrade(pods, from, to);
        });
    });
}

#[test]
fn confluent_lifecycle_keeps_acknowledged_writes() {
    pods::run("confluent", 2181, |pods| {
        lifecycle(pods, roll_stateful_set, |pods, from, to| {
            pods.replicas = to;
            (from + 1..=to).for_each(|id| pods.create(&[id]));
            finish_chart_upgrade(pods, from, to);
        });
        pods.retry(1, "rejects_daemon_mode");
    });
}

fn lifecycle(pods: &mut Pods, roll: fn(&mut Pods), scale: fn(&mut Pods, u8, u8)) {
    pods.create(&[1]);
    pods.retry(1, "initialize");
    pods.verify("installation");
    pods.replace(1);
    pods.verify("restart of the only server");
    for (from, to) in [(1, 3), (3, 5), (5, 3)] {
        scale(pods, from, to);
        pods.verify(&format!("scaling from {from} to {to}"));
    }
    roll(pods);
    pods.verify("rolling restart");
    // The first pod is the hardest case, because start scripts use it to bootstrap.
    pods.delete(1);
    pods.verify_data("deletion of a pod");
    pods.erase_volume(1);
    pods.create(&[1]);
    pods.verify("loss of a volume");
}

fn roll_stateful_set(pods: &mut Pods) {
    (1..=pods.replicas).rev().for_each(|id| pods.replace(id));
}

fn roll_leader_last(pods: &mut Pods) {
    let leader = pods.leader();
    (1..=pods.replicas).filter(|&id| id != leader).chain([leader]).for_each(|id| pods.replace(id));
}

/// A chart has the server list in the pod template. The StatefulSet first adds or deletes pods, and
/// then replaces the others.
fn finish_chart_upgrade(pods: &mut Pods, from: u8, to: u8) {
    (to + 1..=from).rev().for_each(|id| pods.delete(id));
    if from == 1 {
        // The new servers are a majority, but must not elect a leader without the standalone
        // server's data.
        (2..=to).for_each(|id| {
            pods.retry(
                id,
                "grep 'server 1 runs standalone' ../log && word srvr | grep 'not currently \
                 serving'",
            )
        });
    }
    (1..=from.min(to)).rev().for_each(|id| pods.replace(id));
}
