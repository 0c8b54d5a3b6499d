//! One round on one cluster: new clients, a fault, its repair, and the report.

use super::history::{Harm, History};
use super::inject::{self, Certificates};
use super::report::{FAULTY_MEMBER, FAULTY_ORIGINAL, Outcome, Report};
use super::schedule::{Fault, Load, Target};
use crate::support::small_disk::SmallDisk;
use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

/// Room for Go etcd's preallocated WAL segments.
const DISK_MEBIBYTES: u32 = 256;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Side {
    Quorate,
    Original,
    Mixed,
}

impl Side {
    pub const ALL: [Side; 3] = [Side::Quorate, Side::Original, Side::Mixed];

    pub fn name(self) -> &'static str {
        ["Quorate", "original", "mixed"][self as usize]
    }

    /// Whether each member runs the original.
    pub fn originals(self) -> [bool; 3] {
        [[false; 3], [true; 3], [false, false, true]][self as usize]
    }
}

/// Three members and their clients. Methods panic if the cluster stays unresponsive.
pub trait Product {
    const NAME: &str;
    const HOSTS: [&str; 3];
    const CLIENT_PORT: u16;
    const PEER_PORT: u16;
    /// A port on which every member presents its certificate.
    const TLS_PORT: u16;

    /// Configures the members without starting them.
    fn prepare(side: Side, certificates: &Certificates) -> Self;
    fn data_dir(&self, member: usize) -> PathBuf;
    /// Starts all members on empty data directories, and creates what the clients of all rounds need.
    fn bootstrap(&mut self);
    fn spawn(&mut self, member: usize);
    fn has_exited(&mut self, member: usize) -> bool;
    fn pid(&self, member: usize) -> u32;
    fn log(&self, member: usize) -> String;
    /// Waits until all members serve, and returns the leader.
    fn wait_for_leader(&self) -> usize;

    /// Connects the clients of a round, and waits until they hold their locks and watches. `focus` is the faulty member.
    fn start_clients(&mut self, round: usize, load: Load, focus: usize);
    fn start_pipelines(&mut self);
    /// Waits until each client has recovered or given up, and disconnects it.
    fn finish_clients(&mut self) -> History;
}

pub struct Runner<P> {
    side: Side,
    log_dir: PathBuf,
    testbed: Option<Testbed<P>>,
}

/// A cluster that lives through many rounds.
pub struct Testbed<P> {
    /// Unmounted before the product removes its directory.
    pub disks: [SmallDisk; 3],
    pub product: P,
    pub certificates: Certificates,
    acknowledged: BTreeSet<String>,
    /// The length of each member's log at the end of the previous round.
    log_bytes: [usize; 3],
}

impl<P: Product> Runner<P> {
    pub fn new(side: Side, log_dir: PathBuf) -> Runner<P> {
        Runner { side, log_dir, testbed: None }
    }

    /// A cluster that does not recover is replaced, so that the next rounds still have a comparison.
    pub fn run(&mut self, number: usize, fault: Fault) -> Report {
        let is_new = self.testbed.is_none();
        let testbed = self.testbed.get_or_insert_with(|| Testbed::prepare(self.side));
        let result = catch_unwind(AssertUnwindSafe(|| {
            if is_new {
                testbed.product.bootstrap();
            }
            testbed.run(self.side, number, fault)
        }));
        let save = |name: &str, text: &[u8]| {
            fs::write(self.log_dir.join(format!("{number}-{}-{name}.log", self.side.name())), text).expect("write log");
        };
        for (member, host) in P::HOSTS.iter().enumerate() {
            let log = testbed.product.log(member).into_bytes();
            save(host, log.get(testbed.log_bytes[member]..).unwrap_or_default());
            testbed.log_bytes[member] = log.len();
        }
        let (report, client_log) = result.unwrap_or_else(|panic| {
            self.testbed = None;
            let mut report = Report::default();
            report.add(Outcome::NoRecovery, "cluster".to_owned());
            (report, format!("round abandoned: {}\n", panic.downcast_ref::<String>().map_or("", String::as_str)))
        });
        save("clients", client_log.as_bytes());
        report
    }
}

impl<P: Product> Testbed<P> {
    fn prepare(side: Side) -> Testbed<P> {
        let certificates = Certificates::new(P::HOSTS);
        let product = P::prepare(side, &certificates);
        let disks = [0, 1, 2].map(|member| SmallDisk::mount(product.data_dir(member), DISK_MEBIBYTES));
        Testbed { disks, product, certificates, acknowledged: BTreeSet::new(), log_bytes: [0; 3] }
    }

    /// Returns the report and the clients' log.
    fn run(&mut self, side: Side, number: usize, fault: Fault) -> (Report, String) {
        let leader = self.product.wait_for_leader();
        // In the mixed cluster, this follower runs Quorate.
        let follower = usize::from(leader == 0);
        let targets = match fault.target {
            Target::Leader => vec![leader],
            Target::Follower => vec![follower],
            Target::All => vec![follower, 1 - follower, 2],
        };
        self.product.start_clients(number, fault.load, targets[0]);
        let mut harms = inject::inject_and_repair(self, fault, &targets);
        for member in 0..3 {
            if self.product.has_exited(member) {
                harms.push(Harm { outcome: Outcome::MemberExit, client: "server".to_owned(), member: Some(member) });
                self.product.spawn(member);
            }
        }
        self.product.wait_for_leader();
        let history = self.product.finish_clients();
        let mut report = history.check(&mut self.acknowledged);
        for Harm { outcome, client, member } in harms.iter().chain(&history.harms) {
            let place = match member {
                None => "any member",
                Some(member) if !targets.contains(member) => "a healthy member",
                Some(member) if side == Side::Mixed && side.originals()[*member] => FAULTY_ORIGINAL,
                Some(_) => FAULTY_MEMBER,
            };
            report.add(*outcome, format!("{client} at {place}"));
        }
        (report, history.client_log)
    }
}
