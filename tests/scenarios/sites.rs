//! Two nearby sites, and a distant tie-breaker with leader priority 0 (docs/sites.md).
//!
//! ```text
//!   site 0 ──── 2 ms ──── site 1
//!        └─ 80 ms ─┬─ 80 ms ─┘
//!             tie-breaker
//! ```
//!
//! The tests print their measurements, and assert only behavior. The originals have no priorities,
//! and run for comparison.

mod far_apart;
mod layout;
mod sample;

use crate::harness::{
    Cluster, Fault, Injected, Keys, Load, Product, SAMPLE_TIMEOUTS, Spec, Writers, Writes,
    checkers, for_both_products,
};
use crate::support::wait;
use layout::{DISTANT_ROUND_TRIP, Layout};
use sample::Sample;
use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Duration of one latency measurement.
const SAMPLE: Duration = Duration::from_secs(3);
/// Number of alternations between a running and a stopped tie-breaker, which spread the machine's
/// noise over both.
const ALTERNATIONS: usize = 3;
/// Time for which the tests observe a state that must not change. It exceeds ZooKeeper's
/// `syncLimit`.
const OBSERVATION: Duration = Duration::from_secs(15);

/// The number of clients under heavy load. They overwrite one key without pauses, whereas a single
/// client creates keys.
const MANY: usize = 32;

for_both_products! {
    #[ignore = "run by `cargo xtask prove sites`"]
    three_members_survive_either_site,
    #[ignore = "run by `cargo xtask prove sites`"]
    five_members_survive_either_site,
    #[ignore = "run by `cargo xtask prove sites`"]
    three_originals_survive_either_site,
    #[ignore = "run by `cargo xtask prove sites`"]
    five_originals_survive_either_site,
}

fn three_members_survive_either_site(product: Product) {
    run(product, 3, &[]);
}

fn five_members_survive_either_site(product: Product) {
    run(product, 5, &[]);
}

fn three_originals_survive_either_site(product: Product) {
    run(product, 3, &[0, 1, 2]);
}

fn five_originals_survive_either_site(product: Product) {
    run(product, 5, &[0, 1, 2, 3, 4]);
}

fn run(product: Product, size: usize, originals: &[usize]) {
    let settings = &[SAMPLE_TIMEOUTS, &["preAllocSize=65536"]].concat();
    let spec = Spec { size, originals, settings, ..Spec::on_hosts(product) };
    let layout = Layout { members_per_site: size / 2 };
    let hosts: Vec<String> = (0..size).map(|member| spec.host(member)).collect();
    spec.enter(|| {
        layout.connect(&hosts);
        let mut sites = Sites::start(spec, layout);
        sites.writes_do_not_wait_for_the_tie_breaker();
        sites.partition_between_the_sites_keeps_the_leader(&hosts);
        sites.loss_of_the_other_site_keeps_the_leader();
        sites.loss_of_the_leaders_site_loses_no_write();
        drop(sites);

        // In a new cluster, no earlier leader change has lengthened a probation.
        Sites::start(spec, layout).tie_breaker_leads_until_a_local_member_has_caught_up();
    });
}

struct Sites {
    cluster: Cluster,
    layout: Layout,
    is_quorate: bool,
    /// The first leader.
    leader: usize,
    /// A member of the other site.
    neighbor: usize,
}

impl Sites {
    /// Starts the tie-breaker last, so that the originals have a local leader too.
    fn start(spec: Spec<'_>, layout: Layout) -> Sites {
        let mut cluster = Cluster::prepare(spec);
        let is_quorate = spec.originals.is_empty();
        if is_quorate {
            cluster.members.configure(
                layout.tie_breaker(),
                spec.product.select("--leader-priority", "quorate.leaderPriority"),
                "0",
            );
        }
        cluster.spawn(&cluster.all_but(&[layout.tie_breaker()]));
        cluster.wait_until_serving();

        let leader = cluster.start_all();
        assert_ne!(leader, layout.tie_breaker(), "the tie-breaker took over when it joined");
        Sites {
            cluster,
            layout,
            is_quorate,
            leader,
            neighbor: layout.members(1 - layout.site_of(leader))[0],
        }
    }

    fn writes_do_not_wait_for_the_tie_breaker(&mut self) {
        let clients = [
            ("one client at the leader", self.leader, 1),
            ("one client at the other site", self.neighbor, 1),
            ("32 clients at the leader", self.leader, MANY),
        ];
        // Warm up, for the JVM's compiler.
        self.measure(self.leader, MANY);

        let mut samples: [[Sample; 2]; 3] = Default::default();
        for is_running in [true, false].repeat(ALTERNATIONS) {
            if !is_running {
                self.cluster.kill(&[self.layout.tie_breaker()]);
            }
            for (&(_, member, count), samples) in clients.iter().zip(&mut samples) {
                samples[usize::from(is_running)].add(&self.measure(member, count));
            }
            self.cluster.start_all();
        }

        for ((name, ..), [without, with]) in clients.iter().zip(&samples) {
            println!("{name}, with the tie-breaker: {with}\n{name}, without it: {without}");
            // A write that waits for the tie-breaker takes at least a round trip. A busy CPU delays
            // both samples.
            assert!(
                with.percentile(50) < DISTANT_ROUND_TRIP.max(4 * without.percentile(50)),
                "writes wait for the tie-breaker"
            );
            assert!(
                with.percentile(0) < DISTANT_ROUND_TRIP,
                "no write was faster than a round trip to the tie-breaker"
            );
        }
        self.check(samples.iter().flatten());
    }

    /// Both sites still reach the tie-breaker, which must not help the other site to an election.
    fn partition_between_the_sites_keeps_the_leader(&mut self, hosts: &[String]) {
        let writers = self.write(self.leader, 1);
        self.layout.set_partitioned(hosts, true);
        sleep(OBSERVATION);
        self.layout.set_partitioned(hosts, false);
        self.cluster.wait_until_serving();
        self.check([&report("partition between the sites", &finish(writers))]);
    }

    fn loss_of_the_other_site_keeps_the_leader(&mut self) {
        let writers = self.write(self.leader, 1);
        let loss = self.lose_site_of(self.neighbor);
        let during = report("while the other site fails", &finish(writers));
        let after = report("other site lost", &self.measure(self.leader, 1));
        report("other site lost, 32 clients", &self.measure(self.leader, MANY));
        assert!(
            after.percentile(0) >= DISTANT_ROUND_TRIP,
            "a write was acknowledged without a quorum"
        );
        self.check([&during, &after]);

        loss.repair(&mut self.cluster);
        self.cluster.wait_until_serving();
        self.check([&after, &report("other site restored", &self.measure(self.leader, 1))]);
    }

    fn loss_of_the_leaders_site_loses_no_write(&mut self) {
        let lost = self.write(self.cluster.leader(), 1);
        let writers = self.write(self.neighbor, 1);
        let loss = self.lose_site_of(self.leader);
        drop(lost);
        writers.wait_for_writes(1);
        if self.cluster.leader() == self.layout.tie_breaker() {
            self.observe_distant_leader();
        }
        report("while the leader's site fails", &finish(writers));
        self.check([&report("leader's site lost", &self.measure(self.neighbor, 1))]);

        loss.repair(&mut self.cluster);
        self.cluster.wait_until_serving();
        self.check([]);
    }

    /// One site misses writes, and returns after the other is lost. Only the tie-breaker has those
    /// writes, so it must win.
    fn tie_breaker_leads_until_a_local_member_has_caught_up(&mut self) {
        let first_loss = self.lose_site_of(self.neighbor);
        self.measure(self.leader, MANY);
        self.measure(self.leader, 1);
        let _second_loss = self.lose_site_of(self.leader);
        first_loss.repair(&mut self.cluster);
        assert_eq!(
            self.cluster.leader(),
            self.layout.tie_breaker(),
            "a member without the last writes leads"
        );

        let writers = self.write(self.neighbor, 1);
        self.observe_distant_leader();
        let mut writes = finish(writers);
        let first_term = report("forced to lead", &writes).terms.pop_first();
        writes.acknowledged.retain(|write| Some(write.ack.term) == first_term);
        report("while the tie-breaker leads", &writes);

        self.check([&report("afterwards", &self.measure(self.neighbor, 1))]);
        assert!(
            !self.is_quorate || self.cluster.leader() != self.layout.tie_breaker(),
            "the tie-breaker leads again"
        );
    }

    fn observe_distant_leader(&self) {
        let start = Instant::now();
        let has_moved = || self.cluster.leader() != self.layout.tie_breaker();
        wait("a local member to take over", || {
            has_moved() || !self.is_quorate && start.elapsed() > OBSERVATION
        });
        println!(
            "the tie-breaker {} {:.1?}",
            if has_moved() { "led for" } else { "still leads after" },
            start.elapsed()
        );
    }

    fn lose_site_of(&mut self, member: usize) -> Injected {
        Fault::DeadHost.inject(&mut self.cluster, &self.layout.members(self.layout.site_of(member)))
    }

    fn write(&self, member: usize, clients: usize) -> Writers {
        // Go etcd would keep a put that it forwarded to a lost leader for 7 s.
        let timeout = Duration::from_secs(self.cluster.product.select(1, 15));
        let light = Load {
            keys: Keys::New,
            value_bytes: 256,
            interval: Duration::from_millis(5),
            timeout,
            ..Load::LIGHT
        };
        let heavy = Load { keys: Keys::Shared("/"), interval: Duration::ZERO, ..light };
        let writers = Writers::start(
            &self.cluster,
            &vec![member; clients],
            if clients == 1 { light } else { heavy },
        );
        writers.wait_for_writes(1);
        writers
    }

    fn measure(&self, member: usize, clients: usize) -> Writes {
        let writers = self.write(member, clients);
        sleep(SAMPLE);
        writers.finish()
    }

    /// No write is lost, and Quorate has acknowledged all writes of the samples in one term.
    fn check<'a>(&mut self, samples: impl IntoIterator<Item = &'a Sample>) {
        let terms: BTreeSet<&u64> = samples.into_iter().flat_map(|sample| &sample.terms).collect();
        if terms.len() > 1 {
            assert!(
                !self.is_quorate,
                "needless election: writes were acknowledged in the terms {terms:?}"
            );
            println!("the leader changed: terms {terms:?}");
        }
        checkers::writes(&mut self.cluster).unwrap();
    }
}

fn finish(writers: Writers) -> Writes {
    writers.wait_for_writes(1);
    writers.finish()
}

fn report(title: &str, writes: &Writes) -> Sample {
    let sample = Sample::of(writes);
    println!("{title}: {sample}");
    sample
}
