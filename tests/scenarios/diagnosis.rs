//! Stages incidents on three hosts, and checks that the status command and the status page name
//! their causes.
//!
//! Faults affect one follower or the leader, and only the other follower is queried.
//!
//! Neither may report a problem on a healthy cluster. The routes under `/quorate/` that need no
//! authentication must reveal no key or client address.

mod scene;

use crate::harness::{Cut, Fault, Keys, Load, Product, Writers, for_both_products};
use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::{network, wait};
use scene::{PREFIX, Scene};
use std::fs;
use std::time::Duration;

/// A disk or a link must be in use to be measured.
const LIGHT_LOAD: Load = Load { keys: Keys::Shared(PREFIX), value_bytes: 100, ..Load::LIGHT };

macro_rules! incidents {
    ($($name:ident),*) => {
        mod staged {
            $(fn $name(product: super::Product) { super::Scene::run(product, super::$name) })*
            super::for_both_products!($(#[ignore = "run by `cargo xtask prove diagnosis`"] $name),*);
        }
    };
}

incidents! {
    healthy, slow_disk, full_quota, lagging_member, dead_member, failing_leader, expiring_certificate, lossy_link,
    noisy_client, huge_prefix
}

fn healthy(scene: &mut Scene) {
    scene.assert_stays_healthy();
    let _writers = Writers::start(&scene.cluster, &[0, 0, 1, 1, 2, 2], LIGHT_LOAD);
    scene.assert_stays_healthy();
}

fn slow_disk(scene: &mut Scene) {
    let _writers = Writers::start(&scene.cluster, &[scene.leader], LIGHT_LOAD);
    let fault = scene.inject(Fault::SlowDisk(150));
    scene.wait_for_cause("slow_disk", &scene.victim_name(), 1, &[]);
    scene.repair(fault);
}

fn full_quota(scene: &mut Scene) {
    let cluster = &mut scene.cluster;
    let mut client = cluster.client(scene.leader, LIGHT_LOAD.timeout);
    wait("the first write", || client.put(PREFIX, Vec::new()));
    if cluster.product == Product::Etcd {
        cluster.kill(&cluster.all());
        (0..3).for_each(|member| {
            cluster.members.configure(member, "--quota-backend-bytes", "2000000")
        });
        cluster.start_all();
    } else {
        cluster.run(scene.leader, &format!("quota set --hard-bytes 2000000 {PREFIX}"));
    }

    let accepted = (0..40)
        .filter(|number| client.put(&format!("{PREFIX}/{number}"), vec![7; 100_000]))
        .count();
    assert!(accepted < 30, "the quota is not enforced");
    scene.wait_for_cause(
        "quota_full",
        "rejects writes",
        scene.cluster.product.select(2, 1),
        &["huge_prefix"],
    );
    free_space(scene);
}

fn lagging_member(scene: &mut Scene) {
    let fault = scene.inject(Fault::Lag);
    let writers =
        Writers::start(&scene.cluster, &[scene.leader], Load { value_bytes: 50_000, ..LIGHT_LOAD });
    // The saturated link also delays and drops packets.
    scene.wait_for_cause(
        "member_lagging",
        &scene.victim_name(),
        1,
        &["slow_link", "lossy_link", "huge_prefix"],
    );
    writers.finish();
    fault.repair(&mut scene.cluster);
    free_space(scene);
}

fn dead_member(scene: &mut Scene) {
    for (fault, state) in
        [(Fault::Kill, "down"), (Fault::Drop(Cut::Isolation), "down, frozen or unreachable")]
    {
        let fault = scene.inject(fault);
        let observation = scene.wait_for_cause("member_down", &scene.victim_name(), 1, &[]);
        let headline = format!("{} is {state}. Tolerates no more failures.", scene.victim_name());
        assert!(observation.status.contains(&headline), "{observation}");
        scene.repair(fault);
    }
}

fn failing_leader(scene: &mut Scene) {
    scene.victim = scene.leader;
    slow_disk(scene);
    dead_member(scene);
}

fn expiring_certificate(scene: &mut Scene) {
    let pki = Pki::new("authority", ECDSA);
    let file = &pki.path("own.pem").display().to_string()[..];
    let restart_with_certificate = |scene: &mut Scene, days| {
        scene.cluster.kill(&[scene.victim]);
        pki.issue("own", "own", MEMBER, days);
        fs::write(
            file,
            ["own.key", "own.crt"].map(|name| fs::read(pki.path(name)).unwrap()).concat(),
        )
        .unwrap();
        scene.cluster.spawn(&[scene.victim]);
    };
    for (name, value) in scene.cluster.product.select(
        [
            ("--listen-client-urls", "http://0.0.0.0:2379,https://0.0.0.0:2479"),
            ("--cert-file", file),
            ("--key-file", file),
        ],
        [("secureClientPort", "2281"), ("ssl.clientAuth", "none"), ("ssl.keyStore.location", file)],
    ) {
        scene.cluster.members.configure(scene.victim, name, value);
    }

    restart_with_certificate(scene, "3");
    scene.wait_for_cause(
        "certificate_expiring",
        &format!("{} expires in 3 days", scene.victim_name()),
        1,
        &[],
    );
    restart_with_certificate(scene, "90");
    scene.wait_until_healthy();
}

fn lossy_link(scene: &mut Scene) {
    let _writers = Writers::start(&scene.cluster, &[scene.leader], LIGHT_LOAD);
    let fault = Fault::PacketLoss(10).inject(&mut scene.cluster, &[scene.leader, scene.victim]);
    scene.wait_for_cause(
        "lossy_link",
        &format!("{} and {}", scene.victim_name(), scene.cluster.name(scene.leader)),
        1,
        &[],
    );
    scene.repair(fault);
}

fn noisy_client(scene: &mut Scene) {
    let _writers = Writers::start(&scene.cluster, &[0, 1, 2], LIGHT_LOAD);
    // On a slow machine, a single connection would not reach a noisy rate.
    let noise = Writers::start(
        &scene.cluster,
        &[scene.victim; 32],
        Load { interval: Duration::from_millis(50), ..LIGHT_LOAD },
    );
    scene.wait_for_cause("noisy_client", &network::client_ip(), 0, &[]);
    noise.finish();
    scene.wait_until_healthy();
}

fn huge_prefix(scene: &mut Scene) {
    let mut client = scene.cluster.client(scene.leader, LIGHT_LOAD.timeout);
    let keys = ["/other", PREFIX]
        .map(str::to_owned)
        .into_iter()
        .chain((0..60).map(|number| format!("{PREFIX}/{number}")));
    keys.for_each(|key| wait("a large write", || client.put(&key, vec![7; 400_000])));
    scene.wait_for_cause("huge_prefix", PREFIX, 0, &[]);
    free_space(scene);
}

/// Deletes [`PREFIX`], makes its space available, and waits until the cluster is healthy.
fn free_space(scene: &Scene) {
    let cluster = &scene.cluster;
    let leader = cluster.leader();
    cluster.run(
        leader,
        &format!(
            "{} {PREFIX}",
            cluster.product.select("del --prefix", "rm --recursive --timeout=120")
        ),
    );
    if cluster.product == Product::Etcd {
        cluster.compact(leader);
        wait("writes to succeed", || {
            cluster.run(leader, "alarm disarm");
            cluster.client(leader, LIGHT_LOAD.timeout).put("/other", Vec::new())
        });
    }
    scene.wait_until_healthy();
}
