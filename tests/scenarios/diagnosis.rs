//! Stages incidents on three hosts, and checks that the status command and the status page name their causes.
//!
//! Faults affect one follower or the leader, and only the other follower is queried.
//! `cargo xtask prove diagnosis` runs these tests.

mod products;
mod scene;

use super::corruption::trial::Client;
use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::zookeeper::Ensemble;
use crate::support::{Cluster, network, wait};
use products::{PREFIX, Product};
use scene::{Load, Scene};
use std::fs;
use std::time::Duration;

/// A disk or a link must be in use to be measured.
const LIGHT_LOAD: Load = Load { value_bytes: 100, interval: Duration::from_millis(100) };

macro_rules! for_both_products {
    ($($incident:ident),*) => {$(
        mod $incident {
            use super::*;

            #[test]
            #[ignore = "slow: run by `cargo xtask prove`"]
            fn etcd() {
                network::run(&Cluster::HOSTS, || $incident(&mut Scene::<Cluster>::start()));
            }

            #[test]
            #[ignore = "slow: run by `cargo xtask prove`"]
            fn zookeeper() {
                network::run(&Ensemble::HOSTS, || $incident(&mut Scene::<Ensemble>::start()));
            }
        }
    )*};
}

for_both_products!(
    healthy,
    slow_disk,
    full_quota,
    lagging_member,
    dead_member,
    failing_leader,
    expiring_certificate,
    lossy_link,
    noisy_client,
    huge_prefix
);

fn healthy<P: Product>(scene: &mut Scene<P>) {
    scene.assert_stays_healthy();
    scene.with_load(&[0, 0, 1, 1, 2, 2], LIGHT_LOAD, || scene.assert_stays_healthy());
}

fn slow_disk<P: Product>(scene: &mut Scene<P>) {
    scene.with_load(&[scene.leader], LIGHT_LOAD, || {
        scene.injector.slow_disk(scene.cluster.pid(scene.victim), Duration::from_millis(150));
        scene.wait_for_cause("slow_disk", &P::name(scene.victim), 1, &[]);
        scene.injector.release_disks();
        scene.wait_until_healthy();
    });
}

fn full_quota<P: Product>(scene: &mut Scene<P>) {
    let mut client = scene.cluster.client(scene.leader);
    wait("the first write", || client.put(PREFIX, Vec::new()));
    scene.cluster.set_quota(2_000_000);
    let accepted = (0..40).filter(|number| client.put(&format!("{PREFIX}/{number}"), vec![7; 100_000])).count();
    assert!(accepted < 30, "the quota is not enforced");
    scene.wait_for_cause("quota_full", "rejects writes", P::FULL_QUOTA_EXIT_CODE, &["huge_prefix"]);
    scene.cluster.free_space();
    scene.wait_until_healthy();
}

fn lagging_member<P: Product>(scene: &mut Scene<P>) {
    network::set_rate_limit(scene.victim, Some("1mbit"));
    scene.with_load(&[scene.leader], Load { value_bytes: 50_000, ..LIGHT_LOAD }, || {
        // The saturated link also delays and drops packets.
        scene.wait_for_cause("member_lagging", &P::name(scene.victim), 1, &["slow_link", "lossy_link", "huge_prefix"]);
    });
    network::set_rate_limit(scene.victim, None);
    scene.cluster.free_space();
    scene.wait_until_healthy();
}

fn dead_member<P: Product>(scene: &mut Scene<P>) {
    let headline = format!("{} is down. Tolerates no more failures.", P::name(scene.victim));
    scene.cluster.kill(scene.victim);
    let observation = scene.wait_for_cause("member_down", &P::name(scene.victim), 1, &[]);
    assert!(observation.status.contains(&headline), "{observation}");
    scene.cluster.spawn(scene.victim);
    scene.wait_until_healthy();

    // A dead host closes no connection.
    network::set_attached(scene.victim, false);
    scene.wait_for_cause("member_down", &P::name(scene.victim), 1, &[]);
    network::set_attached(scene.victim, true);
    scene.wait_until_healthy();
}

fn failing_leader<P: Product>(scene: &mut Scene<P>) {
    scene.victim = scene.leader;
    slow_disk(scene);
    dead_member(scene);
}

fn expiring_certificate<P: Product>(scene: &mut Scene<P>) {
    let pki = Pki::new("authority", ECDSA);
    let restart_with_certificate = |scene: &mut Scene<P>, days| {
        scene.cluster.kill(scene.victim);
        pki.issue("own", "own", MEMBER, days);
        let pair = ["own.key", "own.crt"].map(|name| fs::read(pki.path(name)).expect("read key pair"));
        fs::write(pki.path("own.pem"), pair.concat()).expect("write own.pem");
        scene.cluster.spawn(scene.victim);
    };
    scene.cluster.add_tls_port(scene.victim, &pki.path("own.pem"));
    restart_with_certificate(scene, "3");
    scene.wait_for_cause("certificate_expiring", &format!("{} expires in 3 days", P::name(scene.victim)), 1, &[]);
    restart_with_certificate(scene, "90");
    scene.wait_until_healthy();
}

fn lossy_link<P: Product>(scene: &mut Scene<P>) {
    scene.with_load(&[scene.leader], LIGHT_LOAD, || {
        network::set_loss([scene.leader, scene.victim], 10);
        scene.wait_for_cause("lossy_link", &format!("{} and {}", P::name(scene.victim), P::name(scene.leader)), 1, &[]);
        network::set_loss([scene.leader, scene.victim], 0);
        scene.wait_until_healthy();
    });
}

fn noisy_client<P: Product>(scene: &mut Scene<P>) {
    scene.with_load(&[0, 1, 2], LIGHT_LOAD, || {
        // On a slow machine, a single connection would not reach a noisy rate.
        scene.with_load(&[scene.victim; 32], Load { interval: Duration::from_millis(50), ..LIGHT_LOAD }, || {
            scene.wait_for_cause("noisy_client", &network::client_ip(), 0, &[]);
        });
        scene.wait_until_healthy();
    });
}

fn huge_prefix<P: Product>(scene: &mut Scene<P>) {
    let mut client = scene.cluster.client(scene.leader);
    let keys = ["/other", PREFIX].map(str::to_owned).into_iter().chain((0..60).map(|number| format!("{PREFIX}/{number}")));
    keys.for_each(|key| wait("a large write", || client.put(&key, vec![7; 400_000])));
    scene.wait_for_cause("huge_prefix", PREFIX, 0, &[]);
    scene.cluster.free_space();
    scene.wait_until_healthy();
}
