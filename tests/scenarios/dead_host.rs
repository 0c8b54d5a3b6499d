//! The failure detector over a kernel network. These tests check the mechanism;
//! `quorate bench failover` measures the time.

use crate::harness::{Cluster, Cut, Fault, Product, Spec, for_both_products};
use crate::support::wait;

/// A follower must have probed its leader successfully before it suspects it, and a failure may
/// come earlier than that.
const ATTEMPTS_MAX: usize = 5;

for_both_products!(dead_host_is_detected_unless_disabled);

fn dead_host_is_detected_unless_disabled(product: Product) {
    let enabled = Spec::on_hosts(product);
    let disabled = Spec {
        flags: &["--failure-detector=false"],
        settings: &["quorate.failureDetector=false"],
        ..enabled
    };
    enabled.enter(|| {
        assert!(suspects_leader(Cluster::start(enabled), ATTEMPTS_MAX));
        assert!(!suspects_leader(Cluster::start(disabled), 2));
    });
}

fn suspects_leader(mut cluster: Cluster, attempts: usize) -> bool {
    (0..attempts).any(|_| {
        let leader = cluster.leader();
        let isolation = Fault::Drop(Cut::Isolation).inject(&mut cluster, &[leader]);
        wait("another member to lead", || {
            cluster.all_but(&[leader]).into_iter().any(|member| cluster.members.leads(member))
        });
        isolation.repair(&mut cluster);

        wait("the former leader to step down", || !cluster.members.leads(leader));
        cluster.wait_until_serving();
        cluster.all().into_iter().any(|member| cluster.log(member).contains("probes unanswered"))
    })
}
