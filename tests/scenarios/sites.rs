//! Two nearby sites, and a distant tie-breaker with leader priority 0 (docs/two-sites.md).
//!
//! ```text
//!   site 0 ──── 2 ms ──── site 1
//!        └─ 80 ms ─┬─ 80 ms ─┘
//!             tie-breaker
//! ```
//!
//! The tests print their measurements, and assert only behavior. The originals have no priorities, and run for comparison.

mod layout;
mod servers;
mod writers;

use crate::support::{self, network, peer, wait, zookeeper};
use layout::{DISTANT_ROUND_TRIP, Layout};
use servers::{Implementation, Servers};
use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};
use writers::{Load, Writers, Writes};

/// Duration of one latency measurement.
const SAMPLE: Duration = Duration::from_secs(3);
/// Number of alternations between a running and a stopped tie-breaker, which spread the machine's noise over both.
const ALTERNATIONS: usize = 3;
/// Time for which the tests observe a state that must not change. It exceeds ZooKeeper's `syncLimit`.
const OBSERVATION: Duration = Duration::from_secs(15);

macro_rules! tests {
    ($($name:ident: $implementation:expr, $members_per_site:literal;)*) => {$(
        #[test]
        #[ignore = "run by `cargo xtask prove sites`"]
        fn $name() {
            run($implementation, Layout { members_per_site: $members_per_site });
        }
    )*};
}

tests! {
    etcd_survives_either_site_with_three_members: Implementation::Etcd(support::Kind::Quorate), 1;
    etcd_survives_either_site_with_five_members: Implementation::Etcd(support::Kind::Quorate), 2;
    zookeeper_survives_either_site_with_three_members: Implementation::ZooKeeper(zookeeper::Kind::Quorate), 1;
    zookeeper_survives_either_site_with_five_members: Implementation::ZooKeeper(zookeeper::Kind::Quorate), 2;
    go_survives_either_site_with_three_members: Implementation::Etcd(support::Kind::Go), 1;
    go_survives_either_site_with_five_members: Implementation::Etcd(support::Kind::Go), 2;
    java_survives_either_site_with_three_members: Implementation::ZooKeeper(zookeeper::Kind::Java393), 1;
    java_survives_either_site_with_five_members: Implementation::ZooKeeper(zookeeper::Kind::Java393), 2;
}

fn run(implementation: Implementation, layout: Layout) {
    if !implementation.is_quorate() && (peer("etcd-3.5.16/etcd").is_none() || !zookeeper::peers()) {
        return;
    }
    let hosts = implementation.hosts(layout);
    network::run(&hosts.iter().map(String::as_str).collect::<Vec<_>>(), || {
        layout.connect(&hosts);
        let mut cluster = Cluster::start(implementation, layout);
        cluster.writes_do_not_wait_for_the_tie_breaker();
        cluster.partition_between_the_sites_keeps_the_leader(&hosts);
        cluster.loss_of_the_other_site_keeps_the_leader();
        cluster.loss_of_the_leaders_site_loses_no_write();
        drop(cluster);
        // In a new cluster, no earlier leader change has lengthened a probation.
        Cluster::start(implementation, layout).tie_breaker_leads_until_a_local_member_has_caught_up();
    });
}

struct Cluster {
    servers: Servers,
    layout: Layout,
    is_quorate: bool,
    /// The first leader, its site, and the other site.
    leader: usize,
    leader_site: usize,
    other_site: usize,
    /// The keys of all acknowledged writes.
    acknowledged: Vec<String>,
}

impl Cluster {
    /// Starts the tie-breaker last, so that the originals have a local leader too.
    fn start(implementation: Implementation, layout: Layout) -> Cluster {
        let mut servers = Servers::prepare(implementation, layout);
        servers.start(0..layout.tie_breaker());
        servers.start([layout.tie_breaker()]);
        let leader = servers.wait_for_leader();
        assert_ne!(leader, layout.tie_breaker(), "the tie-breaker took over when it joined");
        let (leader_site, is_quorate) = (layout.site_of(leader), implementation.is_quorate());
        Cluster { servers, layout, is_quorate, leader, leader_site, other_site: 1 - leader_site, acknowledged: Vec::new() }
    }

    fn writes_do_not_wait_for_the_tie_breaker(&mut self) {
        let tie_breaker = self.layout.tie_breaker();
        let clients = [
            ("one client at the leader", self.leader, Load::Light),
            ("one client at the other site", self.first_member(self.other_site), Load::Light),
            ("32 clients at the leader", self.leader, Load::Heavy),
        ];
        // Warm up, for the JVM's compiler.
        self.sample(self.leader, Load::Heavy);
        let mut results: [[Writes; 2]; 3] = Default::default();
        for is_running in [true, false].repeat(ALTERNATIONS) {
            if !is_running {
                self.servers.kill(tie_breaker);
            }
            for (&(_, member, load), results) in clients.iter().zip(&mut results) {
                results[usize::from(is_running)].append(self.sample(member, load));
            }
            if !is_running {
                self.servers.start([tie_breaker]);
            }
        }
        for ((name, ..), [without, with]) in clients.iter().zip(&results) {
            println!("{name}, with the tie-breaker: {with}\n{name}, without it: {without}");
            // A write that waits for the tie-breaker takes at least a round trip. So can one that waits for a busy CPU.
            if without.percentile(50) < DISTANT_ROUND_TRIP / 4 {
                assert!(with.percentile(50) < DISTANT_ROUND_TRIP, "writes wait for the tie-breaker");
            } else {
                println!("{name}: not compared, because writes are slow even without the tie-breaker");
            }
        }
        self.assert_one_term(results.iter().flatten());
        self.assert_nothing_lost();
    }

    /// Both sites still reach the tie-breaker, which must not help the other site to an election.
    fn partition_between_the_sites_keeps_the_leader(&mut self, hosts: &[String]) {
        let writers = self.write(self.leader, Load::Light);
        writers.wait_for_progress();
        self.layout.set_partitioned(hosts, true);
        sleep(OBSERVATION);
        self.layout.set_partitioned(hosts, false);
        self.servers.wait_until_all_serve();
        writers.wait_for_progress();
        let writes = self.finish(writers);
        println!("partition between the sites: longest pause {:.2?}, {} failed", writes.longest_pause(), writes.failed);
        self.assert_one_term([&writes]);
        self.assert_nothing_lost();
    }

    fn loss_of_the_other_site_keeps_the_leader(&mut self) {
        let writers = self.write(self.leader, Load::Light);
        writers.wait_for_progress();
        self.lose(self.other_site);
        writers.wait_for_progress();
        let during = self.finish(writers);
        let after = self.sample(self.leader, Load::Light);
        println!("other site lost: longest pause {:.2?}, {} failed; then {after}", during.longest_pause(), during.failed);
        println!("other site lost, 32 clients: {}", self.sample(self.leader, Load::Heavy));
        assert!(after.percentile(0) >= DISTANT_ROUND_TRIP, "a write was acknowledged without a quorum");
        self.assert_nothing_lost();
        self.restore(self.other_site);
        let restored = self.sample(self.leader, Load::Light);
        println!("other site restored: {restored}");
        self.assert_one_term([&during, &after, &restored]);
        self.assert_nothing_lost();
    }

    fn loss_of_the_leaders_site_loses_no_write(&mut self) {
        let survivor = self.first_member(self.other_site);
        let (lost, writers) = (self.write(self.servers.wait_for_leader(), Load::Light), self.write(survivor, Load::Light));
        lost.wait_for_progress();
        writers.wait_for_progress();
        self.lose(self.leader_site);
        writers.wait_for_progress();
        let is_distant = self.servers.wait_for_leader() == self.layout.tie_breaker();
        println!("leader's site lost: {} won the election", if is_distant { "the tie-breaker" } else { "a local member" });
        if is_distant {
            self.observe_distant_leader();
        }
        writers.wait_for_progress();
        let during = self.finish(writers);
        self.finish(lost);
        let after = self.sample(survivor, Load::Light);
        println!("leader's site lost: longest pause {:.2?}, {} failed; then {after}", during.longest_pause(), during.failed);
        self.assert_one_term([&after]);
        self.assert_nothing_lost();
        self.restore(self.leader_site);
        self.assert_nothing_lost();
    }

    /// One site misses writes, and returns after the other is lost. Only the tie-breaker has those writes, so it must win.
    fn tie_breaker_leads_until_a_local_member_has_caught_up(&mut self) {
        self.lose(self.other_site);
        self.sample(self.leader, Load::Heavy);
        self.sample(self.leader, Load::Light);
        self.lose(self.leader_site);
        self.power_on(self.other_site);
        let survivor = self.first_member(self.other_site);
        let writers = self.write(survivor, Load::Light);
        assert_eq!(self.servers.wait_for_leader(), self.layout.tie_breaker(), "a member without the last writes leads");
        self.observe_distant_leader();
        writers.wait_for_progress();
        let writes = self.finish(writers);
        println!("forced to lead: longest pause {:.2?}, {} failed", writes.longest_pause(), writes.failed);
        println!("while the tie-breaker leads: {}", writes.first_term());
        if self.is_quorate {
            let after = self.sample(survivor, Load::Light);
            println!("after the transfer: {after}");
            self.assert_one_term([&after]);
            assert_ne!(self.servers.wait_for_leader(), self.layout.tie_breaker(), "the tie-breaker leads again");
        }
        self.assert_nothing_lost();
    }

    fn observe_distant_leader(&self) {
        let start = Instant::now();
        let has_moved = || self.servers.leader().is_some_and(|leader| leader != self.layout.tie_breaker());
        wait("a local member to take over", || has_moved() || !self.is_quorate && start.elapsed() > OBSERVATION);
        println!("the tie-breaker {} {:.1?}", if has_moved() { "led for" } else { "still leads after" }, start.elapsed());
    }

    /// The other sites see no connection close.
    fn lose(&mut self, site: usize) {
        self.layout.members(site).for_each(|member| layout::set_link(member, "down"));
        self.layout.members(site).for_each(|member| self.servers.kill(member));
    }

    fn power_on(&mut self, site: usize) {
        for member in self.layout.members(site) {
            layout::set_link(member, "up");
            self.servers.spawn(member);
        }
    }

    fn restore(&mut self, site: usize) {
        self.power_on(site);
        self.servers.wait_until_all_serve();
    }

    fn first_member(&self, site: usize) -> usize {
        self.layout.members(site).start
    }

    fn write(&self, member: usize, load: Load) -> Writers {
        Writers::start(self.servers.address(member), load)
    }

    fn sample(&mut self, member: usize, load: Load) -> Writes {
        let writers = self.write(member, load);
        writers.wait_for_progress();
        sleep(SAMPLE);
        self.finish(writers)
    }

    fn finish(&mut self, writers: Writers) -> Writes {
        let writes = writers.finish();
        self.acknowledged.extend(writes.keys());
        writes
    }

    fn assert_one_term<'a>(&self, writes: impl IntoIterator<Item = &'a Writes>) {
        let terms: BTreeSet<u64> = writes.into_iter().flat_map(Writes::terms).collect();
        if terms.len() != 1 {
            assert!(!self.is_quorate, "needless election: writes were acknowledged in the terms {terms:?}");
            println!("the leader changed: terms {terms:?}");
        }
    }

    fn assert_nothing_lost(&self) {
        assert!(!self.acknowledged.is_empty());
        for member in self.servers.running() {
            let stored = writers::stored_keys(&self.servers.address(member));
            let lost: Vec<&String> = self.acknowledged.iter().filter(|key| !stored.contains(*key)).collect();
            assert!(lost.is_empty(), "member {member} lacks acknowledged writes: {lost:?}");
        }
    }
}
